//! What is special about forwarding with this release.

use crate::shared::cluster::{WAIT, group, host, put};
use raftwire_openraft_09::member_of;

#[tokio::test]
async fn a_write_that_a_deposed_leader_has_logged_is_not_sent_again() {
    let nodes = group(&[0, 1, 2].map(host), 0, 0).await;
    let index = nodes[0].put("color", "red").await;
    nodes[1].applied(index).await;
    let others = [member_of(&1), member_of(&2)];
    others.into_iter().for_each(|peer| nodes[0].host.transport().cut_peer(peer));
    let deposition = async {
        nodes[0].raft.wait(WAIT).log_index_at_least(Some(index + 1), "the entry").await.unwrap();
        nodes[1].lead().await;
        others.into_iter().for_each(|peer| nodes[0].host.transport().mend_peer(peer));
    };
    // openraft returns `ForwardToLeader` when it removes the entry. Another node might have committed it.
    let (written, ()) = tokio::join!(nodes[0].forwarder.write(put("color", "blue")), deposition);
    assert!(written.unwrap_err().may_have_run());
    assert_eq!(nodes[0].get("color").await.unwrap(), "red");
}
