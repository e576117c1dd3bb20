//! Messages of many groups that share a look-up, a lock and a call of the handler, and their short frames.

use super::support::*;
use raftwire::GroupId;
use raftwire::transport::MessageHandler;

const TWO: MemberId = MemberId(2);

#[derive(Default)]
struct Batches(Mutex<Vec<Vec<(GroupId, Message)>>>);

impl MessageHandler<Message> for Batches {
    fn message(&self, _: MemberId, message: Message) {
        panic!("{message:?} has come alone");
    }

    fn takes_batches(&self) -> bool {
        true
    }

    fn batch(&self, _: MemberId, messages: &mut Vec<(GroupId, Message)>) {
        self.0.lock().unwrap().push(std::mem::take(messages));
    }
}

/// Returns members 1 and 2, each with the batches that it gets.
async fn hosts(is_duplex: bool) -> [(Transport<Message>, Arc<Batches>); 2] {
    let network = Network::default();
    let hosts = [1, 2].map(|id| {
        let mut config = config_with(id, |it| (it.has_groups, it.is_duplex) = (true, is_duplex));
        config.dial = Some(Arc::new(network.clone()));
        let (transport, batches) = (Transport::new(config).unwrap(), Arc::new(Batches::default()));
        transport.start(batches.clone(), &Handle::current()).unwrap();
        network.set(&url(&format!("host{id}")), Endpoint::Member(transport.clone()));
        transport.add_peer(MemberId(3 - id), &[url(&format!("host{}", 3 - id))]).unwrap();
        (transport, batches)
    });
    // Link heartbeats arrive meanwhile.
    sleep(ms(6000)).await;
    hosts
}

#[tokio::test(start_paused = true)]
async fn a_read_is_one_batch_of_up_to_1024_messages() {
    let [(one, _), (_two, batches)] = hosts(false).await;
    let mixed = |group| (GroupId(group), Message { reject: group % 7 == 0, ..heartbeat(group) });
    let sent = Vec::from_iter((0..5000).map(mixed));
    one.burst().send_all(TWO, &sent).unwrap();
    settle().await;
    let batches = batches.0.lock().unwrap();
    let lens = Vec::from_iter(batches.iter().map(Vec::len));
    assert!(lens.len() < 10 && lens.iter().max() == Some(&1024), "{lens:?}");
    assert!(batches.concat() == sent);
}

#[tokio::test(start_paused = true)]
async fn a_refused_message_does_not_decide_the_fate_of_the_others() {
    let [(one, _), (_two, batches)] = hosts(false).await;
    let sent =
        [heartbeat(1), snapshot(9, 1), append(9, &[1]), heartbeat(2)].map(|it| (GroupId(3), it));
    assert_eq!(one.burst().send_all(TWO, &sent), Err(vec![(1, SendError::WrongMethod)]));
    assert_eq!(
        one.burst().send_all(MemberId(9), &sent[..1]),
        Err(vec![(0, SendError::UnknownPeer)])
    );
    settle().await;
    assert_eq!(batches.0.lock().unwrap().concat().len(), 3);
}

#[tokio::test(start_paused = true)]
async fn answers_take_short_frames_on_either_connection() {
    for is_duplex in [false, true] {
        let [(one, _), (_two, batches)] = hosts(is_duplex).await;
        let written = || one.peer(TWO).unwrap().stream(StreamKind::Message).written_bytes;
        let (before, answer) = (written(), control(MessageType::APP_RESP, 1, 2, 7));
        one.send_in(GroupId(5), TWO, &answer).unwrap();
        settle().await;
        assert_eq!(written() - before, "8\r\n\r\n".len() as u64 + 8);
        assert_eq!(batches.0.lock().unwrap().concat(), [(GroupId(5), answer)]);
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_reader_that_asks_for_short_frames_gets_them() {
    let short: &[u8] = &[0x88, 5, 1, 2, 3, 0, 0, 7];
    for (header, start) in
        [("X-Raftwire-Frames: short\r\n", short), ("", &[2, 5, 0, 0, 0, 0, 0, 0])]
    {
        let member = Member::with_peer_and(|config| config.has_groups = true);
        let head = stream_request("message", 2, 1);
        let head = format!("{}\r\nX-Raftwire-Dialect: groups\r\n{header}\r\n", head.trim_end());
        let mut client = member.ask(head).await;
        assert!(client.head().await.starts_with("HTTP/1.1 200"));
        let heartbeat = Message { term: 3, commit: 7, ..message(MessageType::HEARTBEAT, 1, 2) };
        member.transport.send_in(GroupId(5), TWO, &heartbeat).unwrap();
        let (written, _) = client.read_for(ms(10)).await;
        assert_eq!(&split_chunks(&written)[0][..8], start);
    }
}
