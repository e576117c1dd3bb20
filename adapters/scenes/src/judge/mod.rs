//! Compares the runs of a scene on raftwire with those on tonic.

pub(crate) mod limits;
mod outcome;

pub(crate) use outcome::{Calm, Group, Outcome};

use crate::scene::Scene;
use limits::Margin;

#[derive(Debug, Default)]
pub(crate) struct Verdict {
    /// Each begins with its kind and a colon.
    pub(crate) findings: Vec<String>,
    /// There is no finding, and tonic stays down or is clearly worse in a figure.
    pub(crate) is_better: bool,
}

type Figure = fn(&Outcome) -> u64;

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
    let for_each_group = |it: Margin| Margin { slack: it.slack * scene.groups, ..it };
    let (extra_ms, extra_bytes) = extra_work(scene, ours, theirs);
    let reunions = u64::from(scene.has_tls) * scene.restarts() * (scene.nodes - 1);
    let handshake_bytes = reunions * limits::HANDSHAKES_PER_PEER * limits::HANDSHAKE_BYTES;
    // While candidates compete, a faster network lets one of them lead for a moment in a term that has no winner on tonic.
    let lost = |runs| mean(runs, |it| it.lost_elections);
    let extra_elections = lost(theirs).saturating_sub(lost(ours));
    // An old leader of raft-rs repeats a probe for each answer to a heartbeat that tonic has queued during a lookup.
    let old_bytes = mean(ours, |it| it.old_bytes).saturating_sub(mean(theirs, |it| it.old_bytes));
    let figures: [(&str, Figure, Margin, u64); 5] = [
        ("elections", |it| it.elections, for_each_group(limits::ELECTIONS), extra_elections),
        ("failed writes", |it| it.failed_writes, for_each_group(limits::FAILED_WRITES), 0),
        ("longest wait in ms", |it| it.longest_wait_ms, limits::TIME_MS, extra_ms),
        ("catching up in ms", |it| it.catch_up_ms, limits::TIME_MS, extra_ms),
        ("bytes", |it| it.sent_bytes, limits::BYTES, extra_bytes + handshake_bytes + old_bytes),
    ];
    // A run that stays down ends early, so its figures say nothing.
    for (name, figure, margin, extra) in
        figures.into_iter().filter(|_| our_down.or(their_down).is_none())
    {
        let (our, their) = (mean(ours, figure), mean(theirs, figure));
        if margin.is_exceeded(our.saturating_sub(extra), their) {
            findings.push(format!("{name}: {our}, and {their} on tonic"));
        }
        is_better |= margin.is_exceeded(their, our);
    }
    let (sent, needed) = (mean(ours, |it| it.sent_bytes), mean(ours, |it| it.needed_bytes));
    let idle = mean(ours, |it| it.duration_ms) * scene.groups * limits::IDLE_BYTES_PER_MS;
    let overhead = idle + mean(ours, |it| it.handshakes) * limits::HANDSHAKE_BYTES;
    // During a switch, the bytes of the old network are among ours.
    if scene.old_nodes.is_empty()
        && limits::COPIES.is_exceeded(sent.saturating_sub(overhead), needed)
    {
        findings.push(format!("copies: {sent} bytes are sent, and {needed} are needed"));
    }
    Verdict { is_better: is_better && findings.is_empty(), findings }
}

/// Returns the least time and bytes of the work that only our runs have done.
///
/// If a large write fails on tonic, no node has to catch up with it. And openraft purges no log while a call that
/// needs it hangs, so tonic may get by without a snapshot.
fn extra_work(scene: &Scene, ours: &[Outcome], theirs: &[Outcome]) -> (u64, u64) {
    let extra = |figure: Figure| mean(ours, figure).saturating_sub(mean(theirs, figure));
    let (written, snapshots) = (extra(|it| it.written_bytes), extra(|it| it.snapshots));
    let snapshot_bytes = snapshots * scene.state_bytes as u64;
    let ms = (written + snapshot_bytes) * 1000 / scene.slowest_link().bytes_per_second
        + snapshots.min(1) * (scene.read_ms + scene.install_ms);
    (ms, written * (scene.nodes + scene.joins()) + snapshot_bytes)
}

pub(crate) fn kind(finding: &str) -> &str {
    finding.split(':').next().unwrap_or_default()
}

/// Returns a reason if most runs stay down.
fn stays_down(runs: &[Outcome]) -> Option<&String> {
    runs.iter().filter_map(|it| it.down.as_ref()).nth(runs.len() / 2)
}

/// Many figures have two typical values, for example with and without an election. A median would jump between them.
fn mean(runs: &[Outcome], figure: Figure) -> u64 {
    let count = runs.len() as u64;
    (runs.iter().map(figure).sum::<u64>() + count / 2) / count
}

impl Margin {
    fn is_exceeded(self, figure: u64, other: u64) -> bool {
        figure as f64 > self.factor * other as f64 + self.slack as f64
    }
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
        assert_eq!(found(|it| it.ghost_writes = 1), ["old process"]);
        assert_eq!(found(|it| it.calm.dials = vec![4]), ["dials go on"]);
        assert_eq!(found(|it| it.calm.tasks_per_pair = (4.0, 6.0)), ["tasks go on"]);
        assert_eq!(found(|it| it.elections = 2), ["elections"]);
        assert_eq!(found(|it| it.sent_bytes = 2 << 20), ["bytes", "copies"]);
    }

    #[test]
    fn an_election_that_tonic_has_lost_excuses_one_of_ours() {
        let theirs = || Outcome { lost_elections: 2, ..sound() };
        assert!(kinds(|it| it.elections = 3, theirs()).is_empty());
        assert_eq!(kinds(|it| it.elections = 4, theirs()), ["elections"]);
        assert_eq!(kinds(|it| (it.elections, it.lost_elections) = (2, 2), theirs()), ["elections"]);
    }

    #[test]
    fn only_the_further_bytes_of_old_nodes_are_excused() {
        let has_finding = |sent_bytes, theirs| {
            let plant = |it: &mut Outcome| (it.sent_bytes, it.old_bytes) = (sent_bytes, 8 << 20);
            let theirs = Outcome { sent_bytes: theirs, old_bytes: theirs, ..sound() };
            kinds(plant, theirs).contains(&"bytes".to_owned())
        };
        assert!(!has_finding(8 << 20, 0));
        assert!(has_finding(10 << 20, 0) && has_finding(14 << 20, 8 << 20));
    }

    #[test]
    fn a_scene_in_which_both_stay_down_counts_against_raftwire() {
        let down = Outcome { down: Some(String::new()), ..sound() };
        assert_eq!(kinds(|it| it.down = Some(String::new()), down), ["both down"]);
    }
}
