//! Starts that the table does not have: several losses, and members that are left over.

use super::scene::Scene;
use super::steps::{
    ending, found, has, join, put, refusal, replace_dir, restore, site, start_alone,
};
use super::table::{Cell, Flags, Left, Origin, Others, Reaction};
use raftwire_etcd::messages::{MemberAddResponse, MemberIdRequest};
use raftwire_memberkit::Program::Raftwire;
use raftwire_memberkit::{Site, copy_dir, initial_cluster, lead, learner_request, until_true};
use rustix::process::Signal;
use std::fs;

fn lose_directory(site: &Site) {
    site.end(Signal::KILL);
    fs::remove_dir_all(site.data_dir()).unwrap();
}

#[test]
fn the_only_voter_restarts_without_listening_after_a_clean_stop() {
    let a = start_alone(site("a"));
    let listens_after = |a: &Site, signal| {
        let count = |a: &Site| a.log().matches("first listens for members").count();
        let before = count(a);
        a.end(signal);
        a.start(Raftwire);
        assert!(has(a, "early"));
        count(a) > before
    };
    assert!(listens_after(&a, Signal::KILL));
    if fs::metadata(a.data_dir()).unwrap().created().is_ok() {
        // On a loaded machine, a restart may take too long.
        until_true("a restart does not listen", || !listens_after(&a, Signal::TERM));
    }
    assert!(listens_after(&a, Signal::KILL));
}

#[test]
fn a_member_that_has_founded_again_ends_when_its_cluster_returns() {
    let (origin, left) = (Origin::Alone, Left::Nothing);
    let cell = Cell { origin, left, flags: Flags::First, others: Others::Down };
    assert_eq!(Scene::new(cell, Raftwire, Raftwire).play(false), Reaction::ServesOld);
}

#[test]
fn a_removed_founder_that_has_founded_again_cannot_join_with_that_directory() {
    let (mut a, [mut b, mut c]) = (start_alone(site("a")), ["b", "c"].map(site));
    join(&mut b, Raftwire, &[&a]);
    join(&mut c, Raftwire, &[&a, &b]);
    let id = a.id();
    lose_directory(&a);
    let peer_urls = vec![a.peer_url()];
    let has_a = |site: &Site| site.members(true).iter().any(|member| member.peer_urls == peer_urls);
    until_true("a is removed", || {
        let _ = b.call::<()>("Cluster/MemberRemove", MemberIdRequest { id });
        !has_a(&b) && !has_a(&c)
    });
    a.start(Raftwire);
    put(&a, "stray");
    let add = learner_request(a.peer_url());
    until_true("a is added", || {
        let _ = b.call::<()>("Cluster/MemberAdd", add.clone());
        has_a(&b) && has_a(&c)
    });
    a.end(Signal::TERM);
    a.flags.push("--initial-cluster-state=existing".into());
    assert!(refusal(&a).contains("has gone on without that log"));
}

#[test]
fn founders_without_data_hear_of_a_member_that_has_joined() {
    let [mut a, mut b, mut c] = ["a", "b", "c"].map(site);
    found(&mut [&mut a, &mut b]);
    [&a, &b].into_iter().for_each(|site| site.start(Raftwire));
    [&a, &b].into_iter().for_each(|site| put(site, "early"));
    join(&mut c, Raftwire, &[&a, &b]);
    [&a, &b].into_iter().for_each(lose_directory);
    [&a, &b].into_iter().for_each(|site| site.start(Raftwire));
    for site in [&a, &b] {
        let words = ending(site);
        assert!(words.contains("has already been bootstrapped"), "{words}");
        assert!(words.contains(&c.peer_url()) && words.contains("stop the old members"), "{words}");
        assert!(!site.data_dir().join("member/wal").exists());
    }
}

#[test]
fn a_founder_without_data_needs_another_token_to_begin_alone() {
    let [mut a, mut b] = ["a", "b"].map(site);
    found(&mut [&mut a, &mut b]);
    [&a, &b].into_iter().for_each(|site| site.start(Raftwire));
    put(&a, "early");
    lose_directory(&a);
    found(&mut [&mut a]);
    assert!(refusal(&a).contains("another --initial-cluster-token"));
    a.flags.push("--initial-cluster-token=another".into());
    a.start(Raftwire);
    assert!(!has(&a, "early"));
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn the_only_founder_starts_beside_a_founder_with_wrong_flags() {
    let [a, mut b] = ["a", "b"].map(site);
    b.flags.push(initial_cluster([&a, &b]));
    b.start(super::ETCD);
    b.wait_for_log("started stream reader");
    start_alone(a);
}

#[test]
fn the_only_voter_starts_beside_its_learner_but_not_with_a_copy_from_before_the_promotion() {
    let (a, mut b) = (start_alone(site("a")), site("b"));
    let add = learner_request(b.peer_url());
    let id = a.ask::<MemberAddResponse>("Cluster/MemberAdd", &add).member.unwrap().id;
    b.prepare_join([&a]);
    b.start(Raftwire);
    b.status();
    a.end(Signal::TERM);
    let old = a.data_dir().with_extension("old");
    copy_dir(&a.data_dir(), &old);
    a.start(Raftwire);
    a.ask::<()>("Cluster/MemberPromote", &MemberIdRequest { id });
    put(&b, "late");
    a.end(Signal::KILL);
    replace_dir(&a, &old);
    assert!(refusal(&a).contains("has gone on without that log"));
}

#[test]
fn a_restored_member_starts_beside_old_members_without_a_quorum() {
    let (a, [mut b, mut c]) = (start_alone(site("a")), ["b", "c"].map(site));
    let restored = a.data_dir().with_extension("restored");
    a.end(Signal::TERM);
    restore(&a, &restored);
    a.start(Raftwire);
    put(&a, "late");
    join(&mut b, Raftwire, &[&a]);
    join(&mut c, Raftwire, &[&a, &b]);
    assert!(has(&b, "late"));
    a.end(Signal::KILL);
    replace_dir(&a, &restored);
    assert!(refusal(&a).contains("stop the other members"));
    c.end(Signal::KILL);
    // A leader steps down when it misses its quorum.
    until_true("b has no leader", || b.status().leader == 0);
    for _ in 0..2 {
        a.start(Raftwire);
        assert!(has(&a, "early") && !has(&a, "late"));
        a.end(Signal::TERM);
    }
}

#[test]
fn a_restore_may_be_copied_over_the_old_directory() {
    let a = start_alone(site("a"));
    a.end(Signal::TERM);
    let (restored, wal) = (a.data_dir().with_extension("restored"), "member/wal");
    restore(&a, &restored);
    a.start(Raftwire);
    put(&a, "late");
    a.end(Signal::TERM);
    // The old database shows that the log alone is no restore.
    copy_dir(&restored.join(wal), &a.data_dir().join(wal));
    assert!(refusal(&a).contains("0-raftwire-durable.tmp"));
    copy_dir(&restored, &a.data_dir());
    for _ in 0..2 {
        a.start(Raftwire);
        assert!(has(&a, "early") && !has(&a, "late"));
        a.end(Signal::KILL);
    }
}

#[test]
fn the_member_with_the_only_copy_of_a_write_says_how_to_save_it() {
    // If b has led, a and b later lead in the same term.
    std::thread::scope(|scope| {
        for leader in 0..2 {
            scope.spawn(move || lose_a_write_and_save_it(leader));
        }
    });
}

fn lose_a_write_and_save_it(first_leader: usize) {
    let [mut a, mut b, mut c, mut saved] = ["a", "b", "c", "a"].map(site);
    found(&mut [&mut a, &mut b, &mut c]);
    [&a, &b].into_iter().for_each(|site| site.start(Raftwire));
    lead([&a, &b], [&a, &b][first_leader]);
    put(&b, "early");
    b.end(Signal::KILL);
    c.start(Raftwire);
    put(&c, "only");
    put(&a, "last");
    a.end(Signal::KILL);
    lose_directory(&c);
    [&b, &c].into_iter().for_each(|site| site.start(Raftwire));
    assert!(!has(&b, "only"));
    put(&b, "other");
    for _ in 0..2 {
        let words = refusal(&a);
        assert!(words.contains("entries that the others lack"), "{words}");
        assert!(words.contains("--force-new-cluster"), "{words}");
    }
    copy_dir(&a.data_dir(), &saved.data_dir());
    saved.flags.push("--force-new-cluster".into());
    saved.start(Raftwire);
    assert!(has(&saved, "only") && has(&b, "other"));
}
