//! Nodes that restart, leave and return, with openraft's default settings.

use super::simulated::{MS, cluster, distant, host, join, start, tasks};
use crate::adapter::{ClusterId, Host, HostConfig, Serde};
use openraft::{ChangeMembers, Config};
use tokio::time::sleep;

#[tokio::test(start_paused = true)]
async fn the_restart_of_a_follower_causes_no_election() {
    let links = distant(2 * MS);
    let mut nodes = cluster(&links, 3, Serde).await;
    let term = nodes[0].term().await;
    for round in 0..10 {
        nodes[2].reboot(&links, (2500 + 130 * round) * MS).await;
        sleep(1000 * MS).await;
        assert_eq!(nodes[2].term().await, term, "{round}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_never_stands_and_cannot_dial_still_votes() {
    let links = distant(2 * MS);
    // The candidate's address leads to a host that has stopped, so nobody can dial it.
    host(&links, 1).stop().await;
    let settings = HostConfig::new(&1, ClusterId(7));
    let host = Host::unbound(settings.transport(|it| links.configure(it))).unwrap();
    let candidate = join(&host, 0, 1, Config::default()).await;
    let voter = start(&links, 2, Config { enable_elect: false, ..Config::default() }).await;
    candidate.found_up_to(2).await;
    voter.applied(candidate.write("shape", "round").await).await;
}

#[tokio::test(start_paused = true)]
async fn nodes_that_have_left_are_forgotten() {
    let links = distant(2 * MS);
    let nodes = cluster(&links, 2, Serde).await;
    nodes[1].put("shape", "round").await;
    sleep(10_000 * MS).await;
    let before = tasks();
    for id in 3..8 {
        let guest = start(&links, id, Config::default()).await;
        guest.applied(nodes[0].add_learner(id).await).await;
        if id % 2 == 0 {
            nodes[0].change(ChangeMembers::AddVoterIds([id].into())).await;
            nodes[0].change(ChangeMembers::RemoveVoters([id].into())).await;
        } else {
            nodes[0].change(ChangeMembers::RemoveNodes([id].into())).await;
        }
        guest.stop().await;
    }
    sleep(11_000 * MS).await;
    assert_eq!(nodes.iter().map(|it| it.host.transport().stats().len()).sum::<usize>(), 2);
    assert!(tasks() <= before + 5, "{} tasks, and {before} before", tasks());
}

#[tokio::test(start_paused = true)]
async fn a_follower_whose_answers_are_late_keeps_getting_heartbeats() {
    let links = distant(2 * MS);
    let nodes = cluster(&links, 3, Serde).await;
    sleep(2000 * MS).await;
    let term = nodes[0].term().await;
    links.hold(3, 1);
    sleep(3000 * MS).await;
    assert_eq!(nodes[2].term().await, term);
}
