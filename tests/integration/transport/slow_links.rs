//! Large messages on a slow link, behind a proxy whose buffer hides their progress.

use super::support::*;
use raftwire::transport::{BoxSocket, Call, Dial, DialFuture};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tokio::io::{AsyncRead, AsyncWrite, duplex, split};

const BYTES: usize = 3 << 20;
const BYTES_PER_SECOND: usize = 20 << 10;

/// The proxy reads again only when it has passed all of these on.
const BUFFER_BYTES: usize = 1 << 20;

#[derive(Default)]
struct Proxy {
    to: OnceLock<Transport<Message>>,
    is_dead: Arc<AtomicBool>,
}

async fn carry(
    mut input: impl AsyncRead + Unpin,
    mut output: impl AsyncWrite + Unpin,
    is_dead: Arc<AtomicBool>,
) -> std::io::Result<()> {
    let mut buffer = vec![0; BUFFER_BYTES];
    while let len @ 1.. = input.read(&mut buffer).await? {
        for piece in buffer[..len].chunks(BYTES_PER_SECOND / 10) {
            sleep(ms((piece.len() * 1000 / BYTES_PER_SECOND) as u64)).await;
            if is_dead.load(Relaxed) {
                std::future::pending::<()>().await;
            }
            output.write_all(piece).await?;
        }
    }
    output.shutdown().await
}

impl Dial for Proxy {
    fn dial(&self, _: &PeerUrl) -> DialFuture {
        let ((dialed, near), (accepted, far)) = (duplex(BUFFER_BYTES), duplex(BUFFER_BYTES));
        self.to.get().unwrap().accept(Box::new(accepted), None).unwrap();
        let ((near_input, near_output), (far_input, far_output)) = (split(near), split(far));
        tokio::spawn(carry(near_input, far_output, self.is_dead.clone()));
        tokio::spawn(carry(far_input, near_output, self.is_dead.clone()));
        Box::pin(async { Ok(Box::new(dialed) as BoxSocket) })
    }
}

/// Starts members 1 and 2. Also returns the proxies through which they dial.
async fn slow_pair(set: impl Fn(&mut TransportConfig)) -> ([Member; 2], [Arc<Proxy>; 2]) {
    let proxies = [(); 2].map(|()| Arc::new(Proxy::default()));
    let members =
        [0, 1].map(|at| Member::dialing(config_with(at as u64 + 1, &set), proxies[at].clone()));
    for (at, peer) in [(0, 2), (1, 1)] {
        proxies[at].to.set(members[1 - at].transport.clone()).unwrap();
        members[at].transport.add_peer(MemberId(peer), &[url("other")]).unwrap();
    }
    sleep(ms(500)).await;
    assert_open(&members[0], &members[1]);
    (members, proxies)
}

fn time_of_the_link() -> Duration {
    Duration::from_secs((BYTES / BYTES_PER_SECOND) as u64 + 2)
}

#[tokio::test(start_paused = true)]
async fn a_large_message_takes_the_time_of_the_link() {
    for (is_duplex, has_groups) in [(false, false), (true, false), (true, true)] {
        // Without groups, the proposal is posted.
        for sent in [append(10, &[BYTES]), proposal(BYTES)] {
            let ([one, two], _) =
                slow_pair(|it| (it.is_duplex, it.has_groups) = (is_duplex, has_groups)).await;
            one.transport.send(&sent).unwrap();
            sleep(time_of_the_link()).await;
            let case = (sent.message_type, is_duplex, has_groups);
            assert_eq!(one.recorder.losses(), [], "{case:?}");
            assert!(two.recorder.messages() == [sent], "{case:?}");
            assert_eq!(one.peer(2).stream(StreamKind::Message).rejected_messages, 0);
            tokio::join!(one.transport.stop(), two.transport.stop());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn progress_reports_return_on_a_duplex_connection() {
    let ([one, two], _) = slow_pair(|it| it.is_duplex = true).await;
    // Member 1 cannot dial, so member 2 has no stream to it.
    one.transport.remove_all_peers();
    one.add_undialed_peer(2);
    sleep(ms(3000)).await;
    one.send_all(&[append(10, &[BYTES])]);
    sleep(time_of_the_link()).await;
    assert_eq!(two.recorder.messages().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_large_call_takes_the_time_of_the_link() {
    let ([one, two], _) = slow_pair(|_| {}).await;
    two.transport.answer_calls("echo", |call: Call| async move { Ok(call.request) });
    let call = one.transport.call(MemberId(2), "echo", vec![7; BYTES].into(), Duration::MAX);
    assert_eq!(timeout(2 * time_of_the_link(), call).await.unwrap().unwrap().len(), BYTES);
}

#[tokio::test(start_paused = true)]
async fn a_connection_that_dies_within_a_message_ends_soon() {
    // Only the connection of the message dies. The connection that carries the progress reports still works.
    for (sent, dialer) in [(append(10, &[BYTES]), 1), (proposal(BYTES), 0)] {
        let ([one, _two], proxies) = slow_pair(|_| {}).await;
        one.transport.send(&sent).unwrap();
        sleep(ms(20_000)).await;
        assert_eq!(one.recorder.losses(), []);
        proxies[dialer].is_dead.store(true, Relaxed);
        sleep(ms(8500)).await;
        assert_eq!(one.recorder.losses().len(), 1, "{:?}", sent.message_type);
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_stream_does_not_overtake_a_large_posted_proposal() {
    let proxies = [(); 2].map(|()| Arc::new(Proxy::default()));
    let [one, two] =
        [0, 1].map(|at| Member::dialing(config_with(at as u64 + 1, |_| ()), proxies[at].clone()));
    proxies[0].to.set(two.transport.clone()).unwrap();
    proxies[1].to.set(one.transport.clone()).unwrap();
    one.transport.add_peer(MemberId(2), &[url("other")]).unwrap();
    let sent = [proposal(70 << 10), proposal(8), proposal(9)];
    one.send_and_settle(&sent).await;
    let opening = async { two.transport.add_peer(MemberId(1), &[url("other")]).unwrap() };
    tokio::join!(biased; one.transport.flush(), opening);
    assert_eq!(one.transport.status(MemberId(2)).waiting.messages, 0);
    assert_open(&one, &two);
    assert!(two.receive(3).await == sent);
}
