//! A connection that moves to the runtime of the HTTP handler, in real time.

use super::support::*;
use super::tcp::pair_over_tcp;
use raftwire::transport::internal::Dialer;
use raftwire::transport::{
    BoxSocket, Driver, HttpHandler, HttpRequest, HttpResponse, ResponseFuture, SocketOptions,
    TcpDial,
};
use raftwire_testkit::authority::Authority;
use std::sync::mpsc::channel;

/// An HTTP handler that serves the path `/away` on its own thread.
/// The response is `away!` on that thread, and `home!` on the transport's thread.
struct Away(Driver);

impl HttpHandler for Away {
    fn answer(&self, _: HttpRequest) -> ResponseFuture {
        let is_away = std::thread::current().name() == Some("away");
        Box::pin(async move { HttpResponse::new(200, if is_away { "away!" } else { "home!" }) })
    }

    fn runtime(&self, target: &str) -> Option<Handle> {
        (target == "/away").then(|| self.0.handle().clone())
    }
}

/// Sends a request for `/home` or `/away`.
/// Checks that the transport's thread answers `/home`, and the handler's thread answers `/away`.
async fn ask(mut socket: BoxSocket, place: &str) -> BoxSocket {
    let request = format!("GET /{place} HTTP/1.1\r\nHost: a\r\n\r\n");
    socket.write_all(request.as_bytes()).await.unwrap();
    socket.flush().await.unwrap();
    let mut response = Vec::new();
    while !response.ends_with(b"!") {
        response.push(socket.read_u8().await.unwrap());
    }
    assert!(response.ends_with(format!("{place}!").as_bytes()));
    socket
}

#[tokio::test]
async fn a_moved_connection_outlasts_a_blocked_transport_and_ends_with_it() {
    let (driver, limit) = (Driver::start().unwrap(), Duration::from_secs(20));
    let client = driver.handle();
    for tls in [None, Some(Authority::new().member())] {
        let handler: Arc<dyn HttpHandler> =
            Arc::new(Away(Driver::start_named("away", "away").unwrap()));
        let ([one, _two], [url, _]) = pair_over_tcp(|config| {
            (config.tls, config.http_handler) = (tls.clone(), Some(handler.clone()));
        })
        .await;
        let dial = TcpDial::new(SocketOptions::default(), limit).with_tls(tls.clone());
        let dialer = Dialer::new(Arc::new(dial), limit).with_tls(tls);
        let mut socket =
            client.spawn(async move { dialer.direct(&url).await }).await.unwrap().unwrap();
        for place in ["home", "away", "home", "away"] {
            socket = client.spawn(ask(socket, place)).await.unwrap();
        }

        let (sender, answered) = channel();
        client.spawn(async move { drop(sender.send(ask(socket, "away").await)) });
        // This blocks the thread of the transport.
        let mut socket = answered.recv_timeout(limit).unwrap();

        one.transport.stop().await;
        assert!(timeout(limit, socket.read_u8()).await.unwrap().is_err());
    }
}
