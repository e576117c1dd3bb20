use crate::start;
use raftwire_raft_rs_any::MemberId;
use raftwire_testkit::port::ReservedPort;
use raftwire_testkit::until;
use raftwire_tutorial::{Options, Result, retry};

#[tokio::test]
async fn a_node_catches_up_after_a_partition() -> Result<()> {
    let (reserved, folder) = (<[ReservedPort; 3]>::default(), tempfile::tempdir()?);
    let ports = reserved.each_ref().map(|port| port.address().port());
    let mut nodes = Vec::new();
    for id in 1..=3 {
        let secret = Some("the secret of this test".into());
        nodes.push(start(&Options::new(id, &ports, secret, folder.path()), 4).await?);
    }
    let transport = |id: u64| nodes[id as usize - 1].network.as_ref().unwrap().transport();
    let word_of_3 = || nodes[2].word.borrow().clone();
    retry(async || nodes[0].set("blue".into()).await).await?;
    until(|| (word_of_3() == "blue").then_some(())).await;

    // Cut node 3 off, in both directions. The other two still have a quorum.
    for other in [1, 2] {
        transport(3).cut_to(MemberId(other));
        transport(other).cut_to(MemberId(3));
    }
    retry(async || nodes[0].set("green".into()).await).await?;
    assert_eq!(word_of_3(), "blue");

    let carried_to_3 = || [1, 2].map(|id| transport(id).status(MemberId(3)).carried);
    let before = carried_to_3();
    for other in [1, 2] {
        transport(3).mend_peer(MemberId(other));
        transport(other).mend_peer(MemberId(3));
    }
    until(|| (word_of_3() == "green").then_some(())).await;

    // The old network could have delivered the word too.
    assert_ne!(carried_to_3(), before, "raftwire has carried nothing");
    Ok(())
}
