//! The differences from etcd that raftwire wants. `docs/ci.md` has their reasons.

use super::figures::{Key, Measure};
use super::judge::Difference;
use super::scene::Scene;
use crate::runner::event::{Event, Files, Kind};

/// The arguments are a scene, and a difference that was found in that scene.
type Covers = fn(&Scene, &Difference) -> bool;

const WANTED: [(&str, Covers); 5] = [
    ("a leader that hears no quorum tells no time to live", doubting_leader_is_silent),
    ("a leader whose log hangs ends the watches that ask for a leader", hung_leader_ends_watches),
    (
        "a leader whose log hangs renews no lease for a follower that hangs too",
        hung_leader_is_silent,
    ),
    ("a stream that is silent for 5 s ends", silent_stream_ends),
    ("a damaged member serves no key until it is mended", damaged_member_refuses),
];

/// Returns the name of the row that covers a difference.
pub(super) fn row(scene: &Scene, difference: &Difference) -> Option<&'static str> {
    WANTED.iter().find(|(_, covers)| covers(scene, difference)).map(|it| it.0)
}

/// Covers the calls that reach a leader whose log hangs, or whose followers are away. A healthy follower elects another one.
fn doubting_leader_is_silent(scene: &Scene, Difference { key, .. }: &Difference) -> bool {
    let is_away = |it: &&Event| {
        stalls_log(it) || matches!(it.kind, Kind::Cut(_) | Kind::Pause | Kind::Restart { .. })
    };
    let away = Vec::from_iter(scene.events.iter().filter(is_away).map(|it| it.member));
    let has_quorum = !away.contains(&0) && 2 * away.len() < scene.members;
    let is_of_calls = matches!(key.measure, Measure::Failed | Measure::Longest);
    let is_stranded = away.len() > 1 || may_use(key, 0);
    key.call == "time to live" && is_of_calls && scene.members > 1 && !has_quorum && is_stranded
}

fn hung_leader_ends_watches(scene: &Scene, Difference { key, .. }: &Difference) -> bool {
    let hangs = |it: &Event| it.member == 0 && stalls_log(it);
    let has_ended = key.call == "watch" && key.measure == Measure::Failed && may_use(key, 0);
    has_ended
        && scene.members > 1
        && scene.load.watches_require_leader
        && scene.events.iter().any(hangs)
}

/// Covers the renewals at a follower whose log hangs together with the leader's. A healthy follower elects another leader.
fn hung_leader_is_silent(scene: &Scene, difference: &Difference) -> bool {
    let Difference { key, worse, better, .. } = difference;
    let [one, other] = &scene.events[..] else { return false };
    let overlap = one.at < other.at + other.length && other.at < one.at + one.length;
    let follower = one.member.max(other.member);
    let is_covered = match key.measure {
        // This figure counts the clients that lost a lease. Excuse one for each client that may use the hung follower.
        Measure::LostLeases if key.client.is_empty() => {
            *worse <= better + 2 + u64::from(scene.load.balancer.is_some())
        }
        Measure::LostLeases => true,
        Measure::Failed | Measure::Longest => key.call.contains("renewal"),
        _ => false,
    };
    let both_hang = stalls_log(one) && stalls_log(other) && overlap;
    both_hang
        && one.member.min(other.member) == 0
        && follower > 0
        && is_covered
        && may_use(key, follower)
}

const fn stalls_log(event: &Event) -> bool {
    matches!(event.kind, Kind::Stall(Files::Log | Files::All))
}

/// Covers the writes that a follower has forwarded before it misses its leader, which takes at most 2 s.
fn silent_stream_ends(scene: &Scene, difference: &Difference) -> bool {
    let (Difference { key, worse, better, .. }, load) = (difference, &scene.load);
    let forwarded = match key.call.as_str() {
        "put" => 2000_u64.div_ceil(load.period_ms),
        "large put" => (2 * load.large_bytes_per_s).div_ceil(load.large_value_bytes),
        _ => return false,
    };
    // TCP repeats a packet ever more rarely, so a cut of 3 s can silence a stream for 5 s.
    let cuts = |it: &Event| {
        matches!(it.kind, Kind::Cut(_))
            && it.length.as_secs() >= 3
            && may_use(key, it.member.max(1))
    };
    // A sum covers several clients: one for each member, one that uses all members, and perhaps a balancer's.
    let clients = if key.client.is_empty() { scene.members as u64 + 2 } else { 1 };
    key.measure == Measure::Failed
        && *worse <= better + clients * forwarded
        && scene.events.iter().any(cuts)
}

fn damaged_member_refuses(
    scene: &Scene,
    Difference { key, worse, better, .. }: &Difference,
) -> bool {
    let mut damaged = scene.events.iter().filter(|it| matches!(it.kind, Kind::Damage { .. }));
    // While a second event makes another voter unavailable, the damaged member keeps voting and cannot mend itself.
    let held = scene.events.get(1).map(|it| it.length).unwrap_or_default();
    let copy_ms = scene.links.bytes_per_s().map_or(0, |rate| scene.load.data_bytes * 1000 / rate);
    let is_covered = match key.measure {
        // Nobody can give the only member a copy.
        measure if scene.members == 1 => {
            use Measure::{EarlyEnd, OldValues, SecondOwners, Unfounded};
            !matches!(measure, Unfounded | SecondOwners | OldValues | EarlyEnd)
        }
        // A failed call waits until a later one succeeds. So the limit on the wait also limits the failures.
        Measure::Failed => true,
        Measure::Longest => u128::from(*worse) < (held + scene.patience() / 2).as_millis(),
        Measure::Recovery => *worse <= key.measure.tolerated(*better, 1) + copy_ms,
        _ => false,
    };
    is_covered && damaged.any(|event| may_use(key, event.member))
}

/// Returns whether a figure includes calls to this member.
fn may_use(key: &Key, member: usize) -> bool {
    key.member().is_none_or(|it| it == member)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenes::figures::Figures;
    use crate::scenes::figures::tests::failing;
    use crate::scenes::judge::worse;

    /// Returns the difference of a client at which only our calls have failed.
    fn failures(client: &str, call: &str) -> Difference {
        worse(&[failing(&[client], call, 9)], &[failing(&[client], call, 0)]).pop().unwrap()
    }

    #[test]
    fn the_manual_has_each_row() {
        let page = include_str!("../../../docs/ci.md");
        for (name, _) in WANTED {
            assert!(page.contains(&format!("| {name} |")), "{name}");
        }
    }

    #[test]
    fn two_hung_logs_excuse_only_the_renewals_at_the_hung_follower() {
        let drawn = Scene::draw(0);
        let is_wanted = |members: [usize; 2], client, call| {
            let (kind, length) = (Kind::Stall(Files::Log), std::time::Duration::from_secs(9));
            let events = members.map(|member| Event { member, kind, length, ..drawn.events[0] });
            let scene = Scene { members: 5, events: events.into(), ..Scene::draw(0) };
            hung_leader_is_silent(&scene, &failures(client, call))
        };
        assert!(is_wanted([2, 0], "m2", "renewal") && is_wanted([0, 2], "all", "renewal"));
        assert!(!is_wanted([2, 0], "m2", "put") && !is_wanted([2, 0], "m1", "renewal"));
        assert!(!is_wanted([2, 1], "m2", "renewal") && !is_wanted([0, 0], "m0", "renewal"));
    }

    #[test]
    fn only_a_leader_without_a_quorum_may_keep_silent_about_a_lease() {
        let is_wanted = |members, hung, client| {
            let (drawn, kind) = (Scene::draw(0), Kind::Stall(Files::Log));
            let events = vec![Event { member: hung, kind, ..drawn.events[0] }];
            row(&Scene { members, events, ..drawn }, &failures(client, "time to live")).is_some()
        };
        assert!(is_wanted(3, 0, "m0") && is_wanted(3, 0, "all"));
        assert!(!is_wanted(3, 0, "m1") && !is_wanted(3, 1, "m0") && !is_wanted(1, 0, "m0"));
    }

    #[test]
    fn damage_excuses_a_late_recovery_only_for_the_time_of_one_copy() {
        let is_wanted = |megabits, ms| {
            let mut scene = Scene::draw(0);
            let kind = Kind::Damage { is_superseded: true, while_stopped: false };
            (scene.members, scene.events) = (3, vec![Event { kind, ..scene.events[0] }]);
            (scene.links.megabits, scene.load.data_bytes) = (megabits, 12_500_000);
            let key =
                Key { measure: Measure::Recovery, client: String::new(), call: String::new() };
            let run = |ms| [Figures([(key.clone(), (ms, String::new()))].into())];
            damaged_member_refuses(&scene, &worse(&run(ms), &run(300))[0])
        };
        assert!(is_wanted(Some(10), 11_000));
        assert!(!is_wanted(Some(10), 20_000) && !is_wanted(None, 11_000));
    }

    #[test]
    fn damage_excuses_neither_a_healthy_member_nor_a_lost_lease() {
        let (drawn, kind) =
            (Scene::draw(0), Kind::Damage { is_superseded: true, while_stopped: true });
        let scene = Scene {
            members: 3,
            events: vec![Event { member: 1, kind, ..drawn.events[0] }],
            ..drawn
        };
        let is_wanted = |client, call| row(&scene, &failures(client, call)).is_some();
        assert!(is_wanted("m1", "put") && is_wanted("all", "put"));
        assert!(!is_wanted("m2", "put") && !is_wanted("m1", "lease"));
        assert!(!is_wanted("all", "overwrite"));
    }
}
