//! A client may pause for any time, unless others need what it holds.

use super::client::{Client, MIB, Server, message};
use crate::Resource;
use crate::frame::{self, Prefix};
use std::time::Duration;
use tokio::time::sleep;

/// Returns a server whose handler lacks nothing.
fn relaxed() -> Server {
    let server = Server::default();
    lack(&server, &[]);
    server
}

fn lack(server: &Server, resources: &[Resource]) {
    *server.scarce.lock().unwrap() = Some(resources.to_vec());
}

#[tokio::test(start_paused = true)]
async fn a_paused_response_goes_on_until_responses_lack_memory() {
    let server = relaxed();
    let mut client = Client::new(&server);
    client.allow(0, 2 * MIB);
    let list = client.call("/list", message(0));
    client.call("/large", message(0));
    client.open("/download", &[]);
    client.wait(100).await;
    lack(&server, &[Resource::Connections, Resource::Requests, Resource::Calls]);
    client.wait(100).await;
    client.allow(list, MIB);
    client.settle().await;
    assert!(client.resets.is_empty() && client.received_bytes[&list] >= MIB);

    // The list has just moved, so it gets its 30 s again.
    lack(&server, &[Resource::Responses]);
    client.wait(4).await;
    assert!(client.resets.len() == 2 && !client.resets.contains_key(&list));
    client.wait(30).await;
    assert_eq!(client.resets.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn paused_responses_of_all_connections_have_a_limit() {
    let (server, mut clients) = (relaxed(), Vec::new());
    let _taken = server.limits.budget.stall(256 * MIB - 1);
    for _ in 0..3 {
        let mut client = Client::new(&server);
        client.call("/large", message(0));
        client.wait(100).await;
        clients.push(client);
    }
    assert_eq!(clients.iter().map(|it| it.resets.len()).collect::<Vec<_>>(), [0, 1, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_paused_request_goes_on_until_another_one_waits_for_its_memory() {
    let (server, mut message) = (relaxed(), message(2 * MIB));
    let (whole, prefix) = (message.clone(), message.split_to(5));
    let mut clients = Vec::new();
    // So many messages fit into the budget.
    for _ in 0..126 {
        let mut client = Client::new(&server);
        let stream = client.open("/put", &[]);
        client.send(stream, prefix.clone(), false);
        client.settle().await;
        clients.push(client);
    }
    sleep(Duration::from_secs(100)).await;
    clients[0].send(1, message, true);
    clients[0].wait(1).await;
    assert!(clients[0].answered.contains(&1));

    let mut others = [(); 2].map(|()| Client::new(&server));
    for other in &mut others {
        other.call("/wait", whole.clone());
        other.settle().await;
    }
    assert!(others[1].sent_bytes < MIB);
    others[1].wait(4).await;
    assert_eq!(others[1].sent_bytes, whole.len());
}

#[tokio::test(start_paused = true)]
async fn a_frozen_client_loses_only_what_others_need() {
    let server = relaxed();
    let mut client = Client::with_buffer(&server, 64 << 10);
    client.set(4, 1 << 30);
    client.allow(0, 1 << 30);
    client.call("/list", message(0));
    client.call("/wait", message(0));
    client.flush().await;
    for (scarce, running) in [(&[][..], 2), (&[Resource::Calls], 1), (&[Resource::Responses], 0)] {
        lack(&server, scarce);
        sleep(Duration::from_secs(100)).await;
        assert_eq!(server.running(1), running, "{scarce:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_settings_have_2_minutes_and_header_fields_any_time() {
    let server = relaxed();
    let (silent, mut unfinished) = (Client::new(&server), Client::new(&server));
    Prefix { len: 0, kind: frame::HEADERS, flags: 0, stream: 1 }.write(&mut unfinished.output);
    unfinished.wait(115).await;
    assert!(!silent.server.is_finished());
    unfinished.wait(1000).await;
    assert!(silent.server.is_finished() && !unfinished.server.is_finished());
    lack(&server, &[Resource::Connections]);
    unfinished.wait(4).await;
    assert!(unfinished.server.is_finished());
}

#[tokio::test(start_paused = true)]
async fn a_client_may_change_its_settings_for_as_long_as_it_lives() {
    let mut client = Client::new(&relaxed());
    for _ in 0..5 {
        (0..500).for_each(|step| client.set(4, 65_535 + step));
        client.settle().await;
        sleep(Duration::from_secs(500)).await;
    }
    assert!(!client.server.is_finished());
    (0..1001).for_each(|step| client.set(4, 65_535 + step));
    client.settle().await;
    assert!(client.server.is_finished());
}

#[tokio::test(start_paused = true)]
async fn a_stop_waits_for_a_whole_response_but_not_for_a_subscription() {
    let server = relaxed();
    let mut client = Client::new(&server);
    client.call("/observe", message(0));
    let large = client.call("/large", message(0));
    client.settle().await;
    server.stop.notify_waiters();
    client.wait(1).await;
    assert_eq!(*server.owes_answers.lock().unwrap(), Some(true));
    client.allow(0, 10 * MIB);
    client.allow(large, MIB);
    client.settle().await;
    assert!(client.answered.contains(&large));
    assert_eq!(*server.owes_answers.lock().unwrap(), Some(false));
}
