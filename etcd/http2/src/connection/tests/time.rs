//! For how long clients can make the server hold something.

use super::client::{Client, MIB, Server, message};
use crate::Reason;
use crate::connection::pings::{PROBE, PROBED_BYTES};
use crate::frame::{self, Prefix};
use crate::request::parse_timeout;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn parses_timeouts_as_go_does() {
    let valid = ["2H", "120M", "7200S", "07200000m"].map(|text| parse_timeout(text.as_bytes()));
    assert_eq!(valid, [Some(7200 * SECOND); 4]);
    assert_eq!(parse_timeout(b"1000u"), parse_timeout(b"1000000n"));
    for invalid in ["", "S", "1", "1s", "+1S", "-1S", "1 S", "123456789S"] {
        assert_eq!(parse_timeout(invalid.as_bytes()), None, "{invalid}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_ends_at_its_deadline() {
    let server = Server::default();
    let mut client = Client::new(&server);
    let requests =
        [("/wait", "99999999H"), ("/wait", "5500m"), ("/list", "2500m"), ("/watch", "1500m")];
    let streams = requests.map(|(path, timeout)| client.open(path, &[("grpc-timeout", timeout)]));
    streams.iter().for_each(|stream| client.send(*stream, message(0), true));
    for running in [4, 3, 2, 2, 2, 1, 1] {
        client.wait(1).await;
        assert_eq!(server.running(1), running);
    }
    assert!(streams[1..].iter().all(|stream| client.was_reset(*stream, Reason::Cancel)));
}

#[tokio::test(start_paused = true)]
async fn a_timeout_that_is_over_or_malformed_gets_a_status() {
    for (timeout, text) in [("0n", "context deadline exceeded"), ("soon", "malformed grpc-timeout")]
    {
        let mut client = Client::new(&Server::default());
        let stream = client.open("/wait", &[("grpc-timeout", timeout)]);
        client.send(stream, message(0), true);
        client.settle().await;
        assert!(client.blocks[0].ends_with(text.as_bytes()));
        assert!(client.answered.contains(&stream) && client.was_reset(stream, Reason::NoError));
    }
}

#[tokio::test(start_paused = true)]
async fn a_response_that_is_not_read_ends_but_a_watch_stays() {
    let server = Server::default();
    let mut client = Client::new(&server);
    let paths = ["/list", "/large", "/watch", "/observe", "/wait"];
    let [list, large, ..] = paths.map(|path| client.call(path, message(0)));
    client.open("/echo", &[]);
    client.wait(26).await;
    assert!(client.resets.is_empty());
    client.wait(4).await;
    assert!([list, large].iter().all(|stream| client.was_reset(*stream, Reason::EnhanceYourCalm)));
    client.wait(600).await;
    assert_eq!((client.resets.len(), server.running(1)), (2, 3));
}

#[tokio::test(start_paused = true)]
async fn a_slow_client_stays_unless_it_only_trickles() {
    for (bytes, resets) in [(10_000, 0), (100, 2)] {
        let mut client = Client::new(&Server::default());
        let (list, put) = (client.call("/list", message(0)), client.open("/put", &[]));
        let mut message = message(MIB);
        client.allow(0, 100 * MIB);
        for _ in 0..20 {
            client.allow(list, bytes);
            client.send(put, message.split_to(bytes), false);
            client.wait(5).await;
        }
        assert_eq!(client.resets.len(), resets);
    }
}

#[tokio::test(start_paused = true)]
async fn a_frozen_client_loses_all_its_calls() {
    // Either the socket is full, or the windows are.
    for (window, last) in [(1 << 30, "/large"), (1, "/large"), (1, "/list")] {
        let server = Server::default();
        let mut client = Client::with_buffer(&server, 64 << 10);
        client.set(4, window);
        client.allow(0, 1 << 30);
        for path in ["/wait", "/list", last] {
            (0..100).for_each(|_| _ = client.call(path, message(0)));
        }
        client.flush().await;
        sleep(26 * SECOND).await;
        assert!(server.running(1) >= 100);
        sleep(5 * SECOND).await;
        assert_eq!((server.running(1), server.limits.budget.request_bytes()), (0, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_answers_no_ping_loses_its_connection() {
    let mut server = Server::default();
    (server.limits.ping_interval, server.limits.ping_timeout) = (60 * SECOND, 5 * SECOND);
    let mut client = Client::new(&server);
    client.open("/watch", &[]);
    client.wait(200).await;
    assert!(client.pings == 3 && !client.server.is_finished());
    client.answers_pings = false;
    while client.pings == 3 {
        client.wait(1).await;
    }
    let pinged = Instant::now();
    client.server.await.unwrap().unwrap_err();
    assert!((3 * SECOND..=5 * SECOND).contains(&pinged.elapsed()));
    assert_eq!(server.running(0), 0);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_reads_slowly_is_alive() {
    let mut server = Server::default();
    (server.limits.ping_interval, server.limits.ping_timeout) = (2 * SECOND, 2 * SECOND);
    let mut client = Client::with_buffer(&server, 1 << 10);
    client.set(4, 1 << 30);
    client.allow(0, 1 << 30);
    client.open("/watch", &[]);
    client.flush().await;
    for _ in 0..100 {
        sleep(SECOND).await;
        assert!(client.read().await);
    }
}

#[tokio::test(start_paused = true)]
async fn zero_turns_pings_off() {
    for (interval, timeout) in
        [(Duration::ZERO, SECOND), (SECOND, Duration::ZERO), (Duration::MAX, SECOND)]
    {
        let mut server = Server::default();
        (server.limits.ping_interval, server.limits.ping_timeout) = (interval, timeout);
        let mut client = Client::new(&server);
        client.settle().await;
        sleep(1_000_000 * SECOND).await;
        client.settle().await;
        assert!(client.pings == 0 && !client.server.is_finished());
    }
}

#[tokio::test(start_paused = true)]
async fn missing_settings_or_fields_end_the_connection() {
    let server = Server::default();
    let (silent, mut unfinished) = (Client::new(&server), Client::new(&server));
    Prefix { len: 0, kind: frame::HEADERS, flags: 0, stream: 1 }.write(&mut unfinished.output);
    unfinished.wait(31).await;
    assert!(silent.server.is_finished() && unfinished.server.is_finished());
}

#[tokio::test(start_paused = true)]
async fn a_probe_of_the_bandwidth_waits_for_data_another_ping_or_a_tick() {
    let mut client = Client::new(&Server::default());
    client.answers_pings = false;
    let ping = async |client: &mut Client, payload: [u8; 8]| {
        Prefix { len: 8, kind: frame::PING, flags: 0, stream: 0 }.write(&mut client.output);
        client.output.extend_from_slice(&payload);
        client.settle().await;
        client.pings
    };
    assert_eq!(ping(&mut client, PROBE).await, 0);
    assert_eq!(ping(&mut client, [0; 8]).await, 2);
    assert_eq!(ping(&mut client, PROBE).await, 2);
    client.wait(4).await;
    assert_eq!(ping(&mut client, PROBE).await, 3);
    client.call("/echo", message(PROBED_BYTES));
    client.settle().await;
    assert_eq!(client.pings, 4);
}
