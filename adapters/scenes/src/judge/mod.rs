//! Compares the runs of a scene on raftwire with those on tonic.

mod exceptions;
mod figures;
pub(crate) mod limits;
mod outcome;

pub(crate) use outcome::{Calm, Group, Outcome, Seen};

use crate::scene::Scene;
use exceptions::Case;
use figures::{FIGURES, Figure};

#[derive(Debug, Default)]
pub(crate) struct Verdict {
    /// Each begins with its kind and a colon.
    pub(crate) findings: Vec<String>,
    /// The figures that are clearly worse for a known reason. Each begins with the name of its exception and a colon.
    pub(crate) exceptions: Vec<String>,
    /// There is no finding and no exception, and tonic stays down or is clearly worse in a figure.
    pub(crate) is_better: bool,
}

/// Each slice has the same number of runs. One fault in any run of raftwire is a finding. Figures are compared by their means.
pub(crate) fn judge(scene: &Scene, ours: &[Outcome], theirs: &[Outcome]) -> Verdict {
    let mut findings = Vec::<String>::new();
    for (luck, outcome) in ours.iter().enumerate() {
        let is_new = |it: &String| !findings.iter().any(|known| kind(known) == kind(it));
        let faults = Vec::from_iter(outcome.faults().into_iter().filter(is_new));
        findings.extend(faults.iter().map(|fault| format!("{fault} (luck {luck})")));
    }
    let (our_down, their_down) = (stays_down(ours), stays_down(theirs));
    let mut is_better = their_down.is_some();
    if let Some(text) = ours.iter().find_map(|it| it.down.as_ref()) {
        let who = if their_down.is_some() { "both down" } else { "down" };
        findings.push(format!("{who}: {text}"));
    }
    let mut exceptions = Vec::new();
    // A run that stays down ends early, so its figures say nothing.
    for figure @ Figure { name, of, margin } in
        FIGURES.iter().filter(|_| our_down.or(their_down).is_none())
    {
        let (our, their) = (mean(ours, *of), mean(theirs, *of));
        if margin.is_exceeded(our, their, scene) {
            let text = format!("{name}: {our:.1}, and {their:.1} on tonic");
            match (Case { figure, scene, ours, theirs }).exception() {
                Some(exception) => exceptions.push(format!("{exception}: {text}")),
                None => findings.push(text),
            }
        }
        is_better |= margin.is_exceeded(their, our, scene);
    }
    findings.extend(copies(scene, ours));
    let is_better = is_better && findings.is_empty() && exceptions.is_empty();
    Verdict { findings, exceptions, is_better }
}

/// Compares the bytes for entries, snapshots and answers with their size. Heartbeats and handshakes are no copies.
fn copies(scene: &Scene, ours: &[Outcome]) -> Option<String> {
    let (sent, needed) = (mean(ours, |it| it.sent_bytes), mean(ours, |it| it.needed_bytes));
    let idle = mean(ours, |it| it.duration_ms * limits::IDLE_BYTES_PER_MS) * scene.groups as f64;
    let payload = sent - idle - mean(ours, |it| it.handshakes * limits::HANDSHAKE_BYTES);
    // During a switch, the bytes of the old network are among ours.
    (scene.old_nodes.is_empty() && limits::COPIES.is_exceeded(payload, needed, scene))
        .then(|| format!("copies: {sent:.0} bytes are sent, and {needed:.0} are needed"))
}

pub(crate) fn kind(finding: &str) -> &str {
    finding.split(':').next().unwrap_or_default()
}

/// Returns a reason if most runs stay down.
fn stays_down(runs: &[Outcome]) -> Option<&String> {
    runs.iter().filter_map(|it| it.down.as_ref()).nth(runs.len() / 2)
}

/// Many figures have two typical values, for example with and without an election. A median would jump between them.
fn mean(runs: &[Outcome], figure: fn(&Outcome) -> u64) -> f64 {
    runs.iter().map(figure).sum::<u64>() as f64 / runs.len() as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sound() -> Outcome {
        let group = Group { acknowledged: vec![0, 2], applied: vec![vec![0, 1, 2], vec![0, 1]] };
        Outcome { groups: vec![group], ..Outcome::default() }
    }

    fn kinds(plant: impl Fn(&mut Outcome), theirs: Outcome) -> Vec<String> {
        let mut ours = sound();
        plant(&mut ours);
        let findings = judge(&Scene::named("restarts").unwrap(), &[ours], &[theirs]).findings;
        findings.iter().map(|it| kind(it).to_owned()).collect()
    }

    #[test]
    fn finds_each_planted_fault() {
        let found = |plant: fn(&mut Outcome)| kinds(plant, sound());
        assert!(found(|_| {}).is_empty());
        assert_eq!(found(|it| it.groups[0].applied[0].truncate(2)), ["lost"]);
        assert_eq!(found(|it| it.groups[0].applied[0].push(1)), ["doubled"]);
        assert_eq!(found(|it| it.groups[0].applied[1].reverse()), ["diverged"]);
        let swap = |it: &mut Outcome| (it.promises_order, it.seen.overtaken) = (true, 1);
        assert_eq!(found(swap), ["out of order"]);
        assert_eq!(found(|it| it.ghost_writes = 1), ["old process"]);
        assert_eq!(found(|it| it.calm.dials = vec![4]), ["dials go on"]);
        assert_eq!(found(|it| it.calm.tasks_per_pair = (4.0, 6.0)), ["tasks go on"]);
        assert_eq!(found(|it| it.elections = 2), ["elections"]);
        assert_eq!(found(|it| it.sent_bytes = 2 << 20), ["bytes", "copies"]);
    }

    #[test]
    fn finds_what_a_client_can_tell_from_plain_rpc() {
        let found = |plant: fn(&mut Seen)| kinds(|it| plant(&mut it.seen), sound());
        assert_eq!(found(|it| it.overtaken = 1), ["overtaken"]);
        assert_eq!(found(|it| it.old_values = 3), ["old values"]);
        assert_eq!(found(|it| it.repeats = 3), ["repeats"]);
        assert_eq!(found(|it| it.late_ms = 1100), ["late landing"]);
        assert_eq!(found(|it| it.landing_ms = 1100), ["slowest landing"]);
        assert_eq!(found(|it| it.failed_beside = 1), ["failed beside"]);
        assert_eq!(found(|it| it.wait_beside_ms = 1100), ["wait beside"]);
    }

    #[test]
    fn a_snapshot_that_tonic_does_not_need_excuses_no_wait() {
        let scene = Scene { install_ms: 7000, ..Scene::named("restarts").unwrap() };
        let ours = Outcome { snapshots: 1, catch_up_ms: 7000, ..sound() };
        assert_eq!(judge(&scene, &[ours], &[sound()]).findings.len(), 1);
    }

    #[test]
    fn an_exception_allows_only_what_its_cause_costs() {
        let verdict = |catch_up_ms, snapshots| {
            let ours = Outcome { catch_up_ms, snapshots, ..sound() };
            let verdict = judge(&Scene::named("faults-61").unwrap(), &[ours], &[sound()]);
            (verdict.exceptions.len(), verdict.findings.len())
        };
        assert_eq!(verdict(15_500, 1), (1, 0));
        assert_eq!([verdict(15_500, 0), verdict(17_000, 1), verdict(30_000, 2)], [(0, 1); 3]);
    }

    #[test]
    fn a_larger_log_is_an_exception_only_if_tonic_has_lost_the_writes() {
        let plant = |it: &mut Outcome| (it.large_bytes, it.catch_up_ms) = (250 << 20, 2000);
        assert!(kinds(plant, Outcome { failed_large_bytes: 250 << 20, ..sound() }).is_empty());
        assert_eq!(kinds(plant, sound()), ["catching up"]);
    }

    #[test]
    fn a_scene_in_which_both_stay_down_counts_against_raftwire() {
        let down = Outcome { down: Some(String::new()), ..sound() };
        assert_eq!(kinds(|it| it.down = Some(String::new()), down), ["both down"]);
    }
}
