//! Streams and snapshots between members that compress.

use super::support::*;
use super::tcp::pair_over_tcp;
use raftwire_testkit::authority::Authority;

const HEADER: &str = "\r\nX-Raftwire-Compression: zstd\r\n";

pub(crate) fn noise(len: usize) -> Vec<u8> {
    let mut bytes = vec![0; len];
    fastrand::Rng::with_seed(len as u64).fill(&mut bytes);
    bytes
}

fn append_of(index: u64, data: Vec<u8>) -> Message {
    let entry = Entry { term: 3, index: index + 1, data: Some(data.into()), ..Entry::default() };
    Message { entries: vec![entry].into(), ..append(index, &[]) }
}

/// Returns appends with compressible data, incompressible data, and both within one batch.
pub(crate) fn mixed_appends() -> Vec<Message> {
    let changing = [vec![7; 300_000], noise(400_000), vec![7; 99]].concat();
    let data = [vec![7; 1000], changing, vec![], noise(70_000), vec![7; 3 << 20], noise(200)];
    (10..).zip(data).map(|(index, data)| append_of(index, data)).collect()
}

#[tokio::test(start_paused = true)]
async fn streams_shrink_only_if_both_members_agree() {
    for (has_groups, is_duplex) in [(false, false), (false, true), (true, false), (true, true)] {
        for compresses in [[true, true], [true, false], [false, true]] {
            let network = Network::default();
            let members = [0, 1].map(|at| {
                Member::with(at as u64 + 1, &network, |it| {
                    (it.has_groups, it.is_duplex) = (has_groups, is_duplex);
                    it.compresses = compresses[at];
                })
            });
            introduce(&network, &members);
            sleep(ms(500)).await;
            let [one, two] = &members;
            let answer = [control(MessageType::APP_RESP, 2, 1, 9)];
            for sent in [appends(&[10, 5000, 300_000]), vec![proposal(50_000)]] {
                one.send_all(&sent);
                two.send_all(&answer);
                // Only link heartbeats keep the streams open for so long.
                sleep(Duration::from_secs(30)).await;
                assert!(two.recorder.messages() == sent);
                assert_eq!(one.recorder.messages(), answer);
            }
            for (out, into) in one.peer(2).streams.iter().zip(&two.peer(1).streams) {
                let bytes = [out.written_bytes, into.read_bytes];
                assert_eq!(bytes.map(|it| it < 10_000), [compresses == [true; 2]; 2], "{bytes:?}");
            }
            assert_eq!([one, two].map(|it| it.recorder.events("ended").len()), [0; 2]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn large_proposals_shrink_only_if_both_members_agree() {
    let changing = [vec![7; 300_000], noise(200_000), vec![7; 99]].concat();
    let proposals =
        [vec![vec![7; 3000]; 100], vec![vec![7; 900_000]], vec![changing], vec![noise(70_000)]];
    for compresses in [[true, true], [true, false], [false, true]] {
        let network = Network::default();
        let members = [0, 1]
            .map(|at| Member::with(at as u64 + 1, &network, |it| it.compresses = compresses[at]));
        introduce(&network, &members);
        sleep(ms(500)).await;
        let [one, two] = &members;
        for data in &proposals {
            let entry =
                |data: &Vec<u8>| Entry { data: Some(data.clone().into()), ..Entry::default() };
            let sent = [Message { entries: data.iter().map(entry).collect(), ..proposal(0) }];
            one.send_and_settle(&sent).await;
            assert!(two.receive(1).await == sent);
        }
        let stats = one.peer(2).streams[1];
        assert_eq!(
            (stats.written_messages, stats.written_bytes < 300_000),
            (4, compresses == [true; 2])
        );
    }
}

#[tokio::test(start_paused = true)]
async fn an_invalid_compressed_request_is_refused() {
    let member = Member::with_peer_and(|it| it.compresses = true);
    for (sections, why) in [("\x02\0\0\0\x01", "unknown kind"), ("\0\0\0\0\x01", "ends within")] {
        let head = post_head(&format!("Content-Length: 5{}", HEADER.trim_end()));
        let (status, text) = member.connect().exchange(head + sections).await;
        assert!(status.contains("400") && text.contains(why), "{status}: {text}");
    }
}

#[tokio::test]
async fn any_data_arrives_unchanged_over_tcp_and_tls() {
    let authority = Authority::new();
    for (tls, is_duplex) in [(None, false), (None, true), (Some(authority.member()), true)] {
        let ([one, two], _) = pair_over_tcp(|it| {
            (it.compresses, it.is_duplex, it.tls) = (true, is_duplex, tls.clone());
        })
        .await;
        let sent = mixed_appends();
        for message in sent.chunks(1) {
            one.send_all(message);
            assert!(two.receive(1).await == message);
        }
        assert!(one.peer(2).streams[0].written_bytes < 1 << 20);
        one.send_all(&sent);
        assert!(two.receive(sent.len()).await == sent);
        one.transport.stop().await;
        let ended = || two.recorder.events("from 1 ended");
        assert!(gather("ends", 2, ended).await.iter().all(|it| it.ends_with("Closed")));
    }
}

#[tokio::test(start_paused = true)]
async fn random_entries_cost_five_bytes_for_each_batch() {
    let mut written = Vec::new();
    for compresses in [false, true] {
        let [one, two] = pair_with(&Network::default(), |it| it.compresses = compresses).await;
        for index in 0..500 {
            one.send_and_settle(&[append_of(index, noise(3000 + index as usize))]).await;
        }
        assert_eq!(two.receive(500).await.len(), 500);
        written.push(one.peer(2).streams[0].written_bytes);
    }
    assert!(written[1].abs_diff(written[0] + 5 * 500) < 200, "{written:?}");
}

#[tokio::test(start_paused = true)]
async fn etcd_gets_the_same_bytes_as_without_the_setting() {
    let mut seen = Vec::new();
    for compresses in [false, true] {
        let member = Member::with_peer_and(|it| it.compresses = compresses);
        let mut client = member.ask("GET /raft/probing HTTP/1.1\r\nHost: a\r\n\r\n").await;
        assert!(!client.reply().await.contains("Raftwire"));
        let mut client = member.ask(stream_request(MSGAPP, 2, 1)).await;
        assert!(!client.head().await.contains("Raftwire"));
        member.send_and_settle(&appends(&[5000])).await;
        let stream = client.read_for(ms(1)).await.0;

        let (sockets, far): (Vec<_>, Vec<_>) = (0..4).map(|_| tokio::io::duplex(9999)).unzip();
        let sockets = sockets.into_iter().map(|it| Box::new(it) as BoxSocket).collect();
        let config = config_with(1, |it| (it.compresses, it.timeouts.probe) = (compresses, ms(0)));
        let member = Member::on_sockets(config, sockets);
        member.transport.add_peer(MemberId(2), &[url("two")]).unwrap();
        let mut requests = Vec::new();
        for mut socket in far.into_iter().rev().take(if compresses { 4 } else { 2 }) {
            let request = read_head(&mut socket).await;
            if request.starts_with("GET /raft/probing ") {
                socket.write_all(response("200 OK", "", "{}").as_bytes()).await.unwrap();
            } else {
                requests.push((request, socket));
            }
        }
        let mut requests: Vec<_> = requests.into_iter().map(|it| it.0).collect();
        requests.sort();
        seen.push((stream, requests));
    }
    assert_eq!(seen[0], seen[1]);
}

#[tokio::test(start_paused = true)]
async fn a_proxy_that_fails_each_probe_gets_a_plain_stream() {
    let (sockets, far): (Vec<_>, Vec<_>) = (0..12).map(|_| tokio::io::duplex(9999)).unzip();
    let sockets = sockets.into_iter().map(|it| Box::new(it) as BoxSocket).collect();
    let config = config_with(1, |it| (it.compresses, it.timeouts.probe) = (true, ms(0)));
    let member = Member::on_sockets(config, sockets);
    member.transport.add_peer(MemberId(2), &[url("two")]).unwrap();
    for mut socket in far.into_iter().rev() {
        let request = read_head(&mut socket).await;
        if !request.starts_with("GET /raft/probing ") {
            return assert!(!request.contains(HEADER), "{request}");
        }
        socket.write_all(response("502 Bad Gateway", "", "").as_bytes()).await.unwrap();
    }
    panic!("the member sends only probes");
}

#[tokio::test(start_paused = true)]
async fn the_first_request_to_a_starting_peer_names_both_members() {
    for compresses in [false, true] {
        let (sockets, far): (Vec<_>, Vec<_>) = (0..2).map(|_| tokio::io::duplex(9999)).unzip();
        let sockets = sockets.into_iter().map(|it| Box::new(it) as BoxSocket).collect();
        let config = config_with(1, |it| (it.compresses, it.timeouts.probe) = (compresses, ms(0)));
        let member = Member::on_sockets(config, sockets);
        member.transport.add_peer(MemberId(2), &[url("two")]).unwrap();
        for mut socket in far {
            let request = read_head(&mut socket).await;
            assert!(request.contains("\r\nX-Raft-To: 2\r\nX-Server-From: 1\r\n"), "{request}");
        }
    }
}

/// Returns a member whose peer answers each request with a compressed stream that has this body.
fn reading(body: &[u8], budget_bytes: usize) -> Member {
    let head = STREAM_HEAD.replacen("\r\n", &format!("{HEADER}X-Raftwire-Dialect: groups\r\n"), 1);
    let endpoint = responds([head.as_bytes(), body].concat());
    let set = |it: &mut TransportConfig| {
        (it.compresses, it.has_groups, it.pool) = (true, true, pool(budget_bytes));
    };
    dialing_with(endpoint, set).1
}

#[tokio::test(start_paused = true)]
async fn an_invalid_section_ends_the_stream() {
    for (sections, why) in [
        (&b"\0\0\0\0\x01\0\x02\0\0\0\x01"[..], "UnknownKind"),
        (b"\0\0\0\0\x02\0", "Truncated"),
        // The frame asks for a window of 2 GiB.
        (b"\x01\0\0\0\x06\x28\xb5\x2f\xfd\0\xa8", "too much memory"),
    ] {
        let member = reading(&[&chunk(sections), LAST_CHUNK].concat(), 16 << 20);
        let ended = gather("ends", 1, || member.recorder.events("ended")).await;
        assert!(ended[0].contains("InvalidCompression") && ended[0].contains(why), "{ended:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_window_and_the_unpacked_bytes_count_against_the_budget() {
    // A message of 256 MiB begins, and each further section is one block of 128 KiB of zeros.
    let mut bomb =
        b"\0\0\0\0\x0a\x02\0\0\0\0\0\x10\0\0\0\x01\0\0\0\x06\x28\xb5\x2f\xfd\0\x40".to_vec();
    bomb.extend(b"\x01\0\0\0\x04\x02\0\x10\0".repeat(2000));
    for (body, budget_bytes) in [(&b""[..], 512 << 10), (&chunk(&bomb), 8 << 20)] {
        let member = reading(body, budget_bytes);
        let ended = gather("ends", 1, || member.recorder.events("ended")).await;
        assert!(ended[0].contains("Budget"), "{ended:?}");
    }
}
