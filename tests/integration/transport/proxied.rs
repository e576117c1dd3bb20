//! Two members over TCP, through proxies that split and join all bytes, in real time.

use super::support::*;
use raftwire::tls::Tls;
use raftwire_testkit::authority::Authority;
use raftwire_testkit::proxy::Proxy;
use std::cell::Cell;
use tokio::net::TcpStream;

/// Starts members 1 and 2. Each dials the other through a proxy.
async fn pair_through_proxies(
    refuses_streams: bool,
    set: impl Fn(&mut TransportConfig),
) -> ([Member; 2], [Proxy; 2]) {
    let [(one, first), (two, second)] = [1, 2].map(|id| Member::listening(config_with(id, &set)));
    let scheme = if first.is_tls() { "https" } else { "http" };
    let members = [one, two];
    let proxies = [Proxy::start(address_of(&first), 1), Proxy::start(address_of(&second), 2)];
    proxies.iter().for_each(|proxy| proxy.refuse_streams(refuses_streams));
    for (member, (id, proxy)) in members.iter().zip([(2, &proxies[1]), (1, &proxies[0])]) {
        let url = format!("{scheme}://{}", proxy.address).parse().unwrap();
        member.transport.add_peer(MemberId(id), &[url]).unwrap();
    }
    (members, proxies)
}

/// Messages of three classes, of which each has the next index of its class.
fn messages(indexes: std::ops::Range<u64>) -> Vec<Message> {
    let of = |index| {
        let append = append(index, &[[0, 1000, 100_000][index as usize % 3]]);
        let answer = control(MessageType::APP_RESP, 1, 2, index);
        [append, answer, Message { index, ..proposal(100) }]
    };
    indexes.flat_map(of).collect()
}

#[tokio::test]
async fn compressed_streams_pass_however_their_bytes_are_cut() {
    let ([one, two], _proxies) = pair_through_proxies(false, |it| it.compresses = true).await;
    wait_until("all streams", || all_open(&one.peer(2)) && all_open(&two.peer(1))).await;
    for message in super::compression::mixed_appends().chunks(1) {
        one.send_all(message);
        assert!(two.receive(1).await == message);
    }
    assert!(one.peer(2).streams[0].written_bytes < 1 << 20);
}

#[tokio::test]
async fn each_posted_message_arrives_unchanged_or_is_reported() {
    let ([one, two], proxies) = pair_through_proxies(true, |_| {}).await;
    let (mut sent, mut received) = (Vec::new(), Vec::new());
    for round in 0..30 {
        // Meanwhile the members notice that their connections were cut.
        sleep(ms(5)).await;
        // The streams open in the last third.
        proxies.iter().for_each(|proxy| proxy.refuse_streams(round < 20));
        received.extend(two.recorder.messages());
        let batch = messages(round * 10..round * 10 + 10);
        let mut accounted = one.send_errors(&batch).len();
        // Members do not notice which messages of a stream were cut off, so streams are not cut.
        if round < 20 && round % 3 == 1 {
            sleep(ms(round % 4)).await;
            proxies.iter().for_each(Proxy::cut);
        }
        wait_until("each message has arrived or is reported", || {
            let arrived = two.recorder.messages();
            let losses = one.recorder.losses();
            accounted += arrived.len();
            accounted += losses.iter().map(|(_, messages)| messages).sum::<usize>();
            received.extend(arrived);
            accounted >= batch.len()
        })
        .await;
        sent.extend(batch);
    }
    wait_until("open streams", || all_open(&one.peer(2))).await;
    assert!(received.len() > sent.len() / 2, "received {} of {}", received.len(), sent.len());
    for message_type in [MessageType::APP, MessageType::APP_RESP, MessageType::PROP] {
        let mut sent = of_type(&sent, message_type).into_iter();
        for message in of_type(&received, message_type) {
            assert!(sent.any(|sent| sent == message), "altered or out of order: {message:?}");
        }
    }
}

/// The connections are half open: the other end is gone, and no FIN or RST says so.
#[tokio::test]
async fn a_peer_that_is_gone_without_a_word_costs_a_bounded_queue_for_the_read_timeout() {
    const QUEUE_BYTES: usize = 1 << 20;
    let (members, proxies) = pair_through_proxies(false, |config| {
        config.queue.bytes_max = QUEUE_BYTES;
        config.timeouts.read = ms(500);
        config.timeouts.heartbeat = ms(100);
        // Only silence may end the streams.
        config.timeouts.write = Duration::from_secs(60);
        config.timeouts.head = ms(500);
    })
    .await;
    let [one, two] = &members;
    wait_until("all streams", || all_open(&one.peer(2)) && all_open(&two.peer(1))).await;
    proxies.iter().for_each(Proxy::silence);
    let is_closed = |peer: PeerStats| {
        peer.streams.iter().all(|it| !it.is_incoming_open && !it.is_outgoing_open)
    };
    let (mut index, mut refused) = (0, 0);
    wait_until("the end of the streams", || {
        for _ in 0..20 {
            index += 1;
            refused += usize::from(one.transport.send(&append(index, &[100_000])).is_err());
        }
        assert!(one.queue(MSGAPP).bytes <= QUEUE_BYTES, "{:?}", one.queue(MSGAPP));
        is_closed(one.peer(2)) && is_closed(two.peer(1))
    })
    .await;
    for member in &members {
        let silent = member.recorder.events("ended: ReadTimeout");
        assert!(silent.len() >= 4, "{silent:?}");
    }
    assert!(refused > 0, "{index} messages were accepted");
    assert_eq!(one.queue(MSGAPP), QueueLevel::default());
    // The peer is back.
    proxies.iter().for_each(Proxy::cut);
    wait_until("all streams", || all_open(&one.peer(2)) && all_open(&two.peer(1))).await;
    one.recorder.losses();
    two.recorder.messages();
    one.send_all(&[heartbeat(7)]);
    wait_until("a message", || !two.recorder.messages().is_empty()).await;
}

/// Only the messages that are sent while the streams reconnect may be lost.
#[tokio::test]
async fn all_certificates_and_the_ca_are_replaced_while_messages_flow() {
    let [old, new] = [Authority::new(), Authority::new()];
    let config = old.issue("member", &["127.0.0.1"]);
    let (members, proxies) = pair_through_proxies(false, |settings| {
        settings.tls = Some(Tls::new(config.clone()).unwrap());
    })
    .await;
    let [one, two] = &members;
    let are_open = || all_open(&one.peer(2)) && all_open(&two.peer(1));
    wait_until("all streams", are_open).await;

    let next = Cell::new(1);
    let sending = async {
        loop {
            let index = next.replace(next.get() + 1);
            one.send_errors(&[append(index, &[100]), heartbeat(index)]);
            sleep(ms(1)).await;
        }
    };
    let mut received = [Vec::new(), Vec::new()];
    let mut receive = || {
        for message in two.recorder.messages() {
            received[usize::from(message.message_type == MessageType::APP)].push(message.index);
        }
        received.each_ref().map(|indexes| indexes.last().copied().unwrap_or_default())
    };
    let replacing = async {
        let client = new.member();
        for file in ["ca.crt", "member.crt", "member.key"] {
            std::fs::copy(new.path(file), old.path(file)).unwrap();
        }
        for proxy in &proxies {
            let is_new = async || {
                let socket = TcpStream::connect(proxy.address).await.unwrap();
                client.connect(socket, "127.0.0.1").await.is_ok()
            };
            while !is_new().await {
                sleep(ms(10)).await;
            }
        }
        assert!(one.recorder.events("ended").is_empty() && one.recorder.losses().is_empty());
        let last = receive();
        proxies.iter().for_each(Proxy::cut);
        let are_new = || members.iter().all(|member| member.recorder.events("ended").len() == 4);
        wait_until("new streams", || are_new() && are_open()).await;
        let first = next.get();
        wait_until("messages on the new streams", || {
            receive().iter().all(|last| *last > first + 9)
        })
        .await;
        (last, first)
    };
    let (last, first) = tokio::select! {
        () = sending => unreachable!(),
        replaced = timeout(Duration::from_secs(30), replacing) => replaced.unwrap(),
    };
    for (indexes, last) in received.iter().zip(last) {
        let is_certain = |index: &&u64| **index <= last || **index >= first;
        let arrived: Vec<_> = indexes.iter().filter(is_certain).copied().collect();
        let end = indexes.iter().max().unwrap();
        assert!(last > 0 && arrived.into_iter().eq((1..=last).chain(first..=*end)));
    }
}
