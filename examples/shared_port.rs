//! Raft's traffic on the port of an axum or tonic server, with a secret. docs/production.md explains it.

use axum::serve::ListenerExt;
use axum::{Router, routing};
use raftwire::raftpb::Message;
use raftwire::transport::{Secret, Transport, TransportConfig, axum_server_acceptor, call_address};
use raftwire::{ClusterId, MemberId};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::runtime::Handle;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

#[derive(Clone, Copy, Debug)]
enum Framework {
    Tonic,
    Axum,
    AxumServer,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    let mut config = TransportConfig::new(MemberId(1), ClusterId(7));
    config.secret = Some(Secret::new("read this from your settings"));
    let transport = Transport::new(config.clone())?;
    transport.start(Arc::new(|_, _: Message| {}), &Handle::current())?;
    transport.answer_calls("echo", async |call| Ok(call.request));

    for framework in [Framework::Tonic, Framework::Axum, Framework::AxumServer] {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}", listener.local_addr()?).parse()?;
        let call =
            call_address(config.clone(), &url, "echo", "hello".into(), Duration::from_secs(30));
        tokio::select! {
            ended = serve(framework, &transport, listener) => return ended,
            answer = call => println!("a call to the port of {framework:?} returns {:?}", answer?),
        }
    }
    transport.stop().await;
    Ok(())
}

async fn serve(
    framework: Framework,
    transport: &Transport<Message>,
    listener: TcpListener,
) -> Result<(), BoxError> {
    let routes = Router::new().route("/", routing::get(async || "the application"));
    let app = routes.clone().into_make_service_with_connect_info::<SocketAddr>();
    match framework {
        Framework::Tonic => {
            let server = tonic::transport::Server::builder();
            server.serve_with_incoming(routes, transport.share(listener)?).await?;
        }
        Framework::Axum => axum::serve(transport.share(listener)?.tap_io(|_| ()), app).await?,
        Framework::AxumServer => {
            // For TLS, this is `from_tcp_rustls` or `bind_rustls`.
            let server = axum_server::from_tcp(listener.into_std()?)?;
            let peers = transport.acceptor()?;
            server.map(|tls| axum_server_acceptor!(peers, tls)).serve(app).await?;
        }
    }
    Ok(())
}
