//! The differences from etcd that raftwire wants. `docs/scenes.md` has their reasons.

use crate::figures::{Difference, Key, Measure};
use crate::scene::{Event, Files, Kind, Scene};

/// The arguments are a scene, and a difference that was found in that scene.
type Covers = fn(&Scene, &Difference) -> bool;

const WANTED: [(&str, Covers); 3] = [
    ("a leader whose log hangs ends the watches that ask for a leader", hung_leader_ends_watches),
    ("a stream that is silent for 5 s ends", silent_stream_ends),
    ("a damaged member answers no call until it is mended", damaged_member_refuses),
];

/// Returns the name of the row that covers a difference.
pub(crate) fn row(scene: &Scene, difference: &Difference) -> Option<&'static str> {
    WANTED.iter().find(|(_, covers)| covers(scene, difference)).map(|it| it.0)
}

fn hung_leader_ends_watches(scene: &Scene, Difference { key, .. }: &Difference) -> bool {
    let hangs =
        |it: &Event| it.member == 0 && matches!(it.kind, Kind::Stall(Files::Log | Files::All));
    let has_ended = key.call == "watch" && key.measure == Measure::Failed && may_use(key, 0);
    has_ended
        && scene.members > 1
        && scene.load.watches_require_leader
        && scene.events.iter().any(hangs)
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
    key.measure == Measure::Failed && *worse <= better + forwarded && scene.events.iter().any(cuts)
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
        measure if scene.members == 1 => measure != Measure::Unfounded,
        // A failed call waits until a later one succeeds. So the limit on the wait also limits the failures.
        Measure::Failed => true,
        Measure::Longest => u128::from(*worse) < (held + scene.patience() / 2).as_millis(),
        Measure::Recovery => *worse <= key.measure.tolerated(*better) + copy_ms,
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
    use crate::figures::tests::failing;
    use crate::figures::{Figures, worse};

    #[test]
    fn the_manual_has_each_row() {
        let page = include_str!("../../../docs/scenes.md");
        for (name, _) in WANTED {
            assert!(page.contains(&format!("| {name} |")), "{name}");
        }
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
        let is_wanted = |client, call| {
            row(&scene, &worse(&[failing(client, call, 9)], &[failing(client, call, 0)])[0])
                .is_some()
        };
        assert!(is_wanted("m1", "put") && is_wanted("all", "put"));
        assert!(!is_wanted("m2", "put") && !is_wanted("m1", "lease"));
    }
}
