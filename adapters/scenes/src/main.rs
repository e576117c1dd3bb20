//! Runs a small service on raftwire and on tonic through the same faults, in virtual time.
//!
//! `docs/ci.md` explains the scenes and the judge.

mod judge;
mod net;
mod scene;
mod search;
mod service;
mod trace;
mod world;

use scene::Scene;
use search::Options;
use std::process::ExitCode;

const USAGE: &str = "\
usage: raftwire-library-scenes [--only WORD]... [--jobs N] [--runs N] [--verbose] SCENE...
       raftwire-library-scenes trace SCENE raftwire|tonic [LUCK]

A SCENE is a seed, a range such as 1-2000, or the name of a fixed scene.
--only takes the scenes whose description has the word, such as RaftRs or Freeze. '!Freeze' takes the others.
--runs limits the runs that confirm a finding. That is faster, but reports some findings by chance.";

fn main() -> ExitCode {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let result = match &Vec::from_iter(arguments.iter().map(String::as_str))[..] {
        [mode @ ("run" | "trace"), rest @ ..] => run(*mode == "trace", rest),
        rest => parse(rest).map(|(names, options)| search::search(names, &options)),
    };
    match result {
        Some(is_good) => ExitCode::from(u8::from(!is_good)),
        None => {
            eprintln!("{USAGE}");
            ExitCode::from(2)
        }
    }
}

/// Runs one scene on one network. Without a trace, it prints the outcome as JSON for the search.
fn run(has_trace: bool, arguments: &[&str]) -> Option<bool> {
    let [name, network @ ("raftwire" | "tonic"), luck @ ..] = arguments else { return None };
    let (scene, luck) = (Scene::named(name)?, luck.first().unwrap_or(&"0").parse::<u64>().ok()?);
    trace::install(has_trace);
    trace::trace!("{scene:?}");
    let seed = name.trim_start_matches("faults-").parse::<u64>().unwrap_or(0);
    let luck = seed.wrapping_mul(1000).wrapping_add(luck);
    let outcome = world::run(scene, *network == "raftwire", luck);
    println!(
        "{}",
        if has_trace { outcome.to_string() } else { serde_json::to_string(&outcome).ok()? }
    );
    Some(true)
}

fn parse(arguments: &[&str]) -> Option<(Vec<String>, Options)> {
    let jobs = std::thread::available_parallelism().map_or(1, usize::from);
    let mut options = Options { only: Vec::new(), jobs, runs_max: u64::MAX, is_verbose: false };
    let (mut names, mut arguments) = (Vec::new(), arguments.iter().copied());
    while let Some(argument) = arguments.next() {
        match argument {
            "--only" => options.only.push(arguments.next()?.to_owned()),
            "--jobs" => options.jobs = arguments.next()?.parse().ok()?,
            "--runs" => options.runs_max = arguments.next()?.parse().ok()?,
            "--verbose" => options.is_verbose = true,
            name if Scene::named(name).is_some() => names.push(name.to_owned()),
            range => {
                let (first, last) = range.split_once('-')?;
                let seeds = first.parse::<u64>().ok()?..=last.parse().ok()?;
                names.extend(seeds.map(|seed| seed.to_string()));
            }
        }
    }
    (!names.is_empty()).then_some((names, options))
}
