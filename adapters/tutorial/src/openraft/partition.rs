use crate::start;
use raftwire_openraft::member_of;
use raftwire_testkit::port::ReservedPort;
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
    let transport = |id: usize| nodes[id - 1].host.as_ref().unwrap().transport();
    let expect_at_3 = async |expected: &str| match nodes[2].word().await {
        word if word == expected => Ok(()),
        word => Err(format!("node 3 has {word}").into()),
    };
    retry(async || nodes[0].set("blue".into()).await).await?;
    retry(async || expect_at_3("blue").await).await?;

    // Cut node 3 off, in both directions. The other two still have a quorum.
    for other in [1, 2] {
        transport(3).cut_to(member_of(&other));
        transport(other).cut_to(member_of(&3));
    }
    retry(async || nodes[0].set("green".into()).await).await?;
    expect_at_3("blue").await?;

    let carried_to_3 = || [1, 2].map(|id| transport(id).status(member_of(&3)).carried);
    let before = carried_to_3();
    for other in [1, 2] {
        transport(3).mend_peer(member_of(&other));
        transport(other).mend_peer(member_of(&3));
    }
    retry(async || expect_at_3("green").await).await?;

    // The old network could have delivered the word too.
    assert_ne!(carried_to_3(), before, "raftwire has carried nothing");
    Ok(())
}
