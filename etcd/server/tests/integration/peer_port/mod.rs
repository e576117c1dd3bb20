//! The requests between our members and real etcd.
//!
//! | file | holds |
//! |---|---|
//! | `http.rs` | a client of the peer port |
//! | `cases.rs` | a request for each path and each error |
//! | `answers.rs` | compares our answers with those of etcd 3.7 |
//! | `forwarding.rs` | each release forwards requests to us, and we to it |

#![cfg(unix)]

mod answers;
mod cases;
mod forwarding;
mod http;

use raftwire_memberkit::{Cluster, Program, learner_request};

/// Founds a cluster that accepts new members at once, and waits until member 1 leads.
fn start(programs: [Program; 2]) -> Cluster {
    let cluster =
        Cluster::new(2, &["--strict-reconfig-check=false", "--bcrypt-cost=4"]).run(programs);
    cluster.lead(1);
    cluster
}

fn add_learner(cluster: &Cluster, url: String) -> u64 {
    cluster[1].wait_for_last_change();
    cluster[1].change("Cluster/MemberAdd", learner_request(url));
    cluster[1].members(false).iter().find(|member| member.is_learner).unwrap().id
}
