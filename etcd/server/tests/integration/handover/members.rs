//! Changes of members leave the same members here as in etcd.

use super::{NAMES, put, revisions};
use raftwire_etcd::messages::{ClusterMember, MemberUpdateRequest};
use raftwire_memberkit::{Program, Site, learner_request, tests_with_etcd, until};
use raftwire_testkit::port::ReservedPort;
use rustix::process::Signal;
use tonic::Status;

/// Tries to add a learner. The list of members tells whether that has worked.
fn add_learner(site: &Site, url: &str) {
    site.wait_for_last_change();
    let _ = site.answer::<()>("Cluster/MemberAdd", &learner_request(url));
}

fn update(site: &Site, id: u64, url: String) -> Result<(), Status> {
    let request = MemberUpdateRequest { id, peer_urls: vec![url] };
    site.wait_for_last_change();
    site.answer("Cluster/MemberUpdate", &request)
}

/// Asserts that both list the same members, and returns those that are not founders.
#[track_caller]
fn added(etcd: &Site, ours: &Site) -> Vec<ClusterMember> {
    let [theirs, mut members] = [etcd, ours].map(|site| {
        until("a put", || put(&site.client(), "key"));
        site.members(false)
    });
    assert_eq!(members, theirs);
    members.retain(|member| member.name.is_empty());
    members
}

fn compare(release: &'static str) {
    // The third founder has a name, although it starts only to let the cluster find its version.
    let [etcd, mut ours, third] = Site::founders(NAMES, &["--strict-reconfig-check=false"]);
    etcd.start(Program::Etcd(release));
    ours.start(Program::Raftwire);
    revisions(&ours);
    assert_eq!(added(&etcd, &ours), []);
    third.start(Program::Etcd(release));
    [&third, &etcd, &ours].into_iter().for_each(|site| site.wait_for_version(release));

    // Only Go accepts the first address. etcd refuses the second learner when it applies the entry.
    let ports: [ReservedPort; 3] = Default::default();
    let [second, moved, later] = ports.each_ref().map(|it| format!("http://{}", it.address()));
    add_learner(&etcd, "http://127.0.0.1:0");
    add_learner(&etcd, &second);
    let learners = added(&etcd, &ours);
    assert!(learners.len() == 1 && learners[0].is_learner, "{learners:?}");

    // etcd 3.4 forgets that the member is a learner, unless raftwire has the client. Then it has room for another one.
    let (id, forgets) = (learners[0].id, release == "3.4");
    update(&ours, id, moved.clone()).unwrap();
    assert!(added(&etcd, &ours)[0].is_learner);
    update(&etcd, id, moved).unwrap();
    add_learner(&etcd, &later);
    let before = added(&etcd, &ours);
    assert_eq!(before.len(), 1 + usize::from(forgets));

    // The replay must not admit what was refused.
    ours.end(Signal::TERM);
    ours.flags.push("--max-learners=5".to_owned());
    ours.start(Program::Raftwire);
    assert_eq!(added(&etcd, &ours), before);
}

tests_with_etcd! {
    the_members_equal_those_of_3_4_and_3_5: ["3.4", "3.5"].into_iter().for_each(compare);
    the_members_equal_those_of_3_6_and_3_7: ["3.6", "3.7"].into_iter().for_each(compare);
}
