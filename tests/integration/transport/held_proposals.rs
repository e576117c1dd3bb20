//! Proposals that the handler is not ready for.

use super::support::*;

fn proposal_of(index: u64, len: usize) -> Message {
    Message { index, ..proposal(len) }
}

#[tokio::test(start_paused = true)]
async fn a_slow_proposal_delays_only_proposals() {
    let [one, two] = pair(&Network::default()).await;
    two.recorder.pause_proposals();
    let mut proposals = Vec::new();
    for index in 0..10 {
        // The last one is posted as a request.
        proposals.push(proposal_of(index, if index < 9 { 100 } else { 100_000 }));
        one.send_all(&[proposals[index as usize].clone()]);
        one.send_and_settle(&[heartbeat(index)]).await;
        assert_eq!(two.recorder.messages(), [heartbeat(index)]);
    }
    two.recorder.resume();
    settle().await;
    assert_eq!(two.recorder.messages(), proposals);
    assert_eq!(two.recorder.events("dropped"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn drops_and_reports_proposals_above_the_limits() {
    for (len, sent, held) in [(1, 4100, 4096), (60_000, 300, 279)] {
        let [one, two] = pair(&Network::default()).await;
        two.recorder.pause_proposals();
        for index in 0..sent {
            one.send_all(&[proposal_of(index, len)]);
            if index % 50 == 0 {
                settle().await;
            }
        }
        sleep(ms(10)).await;
        let dropped = two.peer(1).stream(StreamKind::Message).dropped_messages;
        assert_eq!(dropped, sent - held, "{len}");
        assert!(!two.recorder.events("dropped").is_empty());
        two.recorder.resume();
        settle().await;
        let received = two.recorder.messages();
        assert_eq!(received.len() as u64, held, "{len}");
        assert!(received.iter().map(|message| message.index).eq(0..held), "{len}");
    }
}

#[tokio::test(start_paused = true)]
async fn reports_proposals_that_wait_when_the_stream_ends() {
    let (network, [one, two]) = network_and_pair().await;
    two.recorder.pause_proposals();
    one.send_and_settle(&[proposal(5), proposal(6)]).await;
    network.cut();
    settle().await;
    assert_eq!(two.recorder.events("dropped"), ["dropped 2 proposal messages from 1"]);
}
