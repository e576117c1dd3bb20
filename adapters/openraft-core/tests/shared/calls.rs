//! An application's own calls, and the life of a host.

use super::cluster::{MINUTE, URL, group, host, settings, until};
use crate::adapter::{ClusterId, ErrorKind, Host, Method, Serde};
use std::fmt;
use std::sync::Arc;

const DIVIDE: Method<(u32, u32), u32> = Method::new("divide", Serde);

#[tokio::test]
async fn a_host_without_a_raft_calls_a_node() {
    let (client, server) = (host("client"), host("server"));
    server.answer(DIVIDE, async |(a, b)| Ok(a.checked_div(b).ok_or("division by zero")?));
    let call = async |request| client.call(&"server", DIVIDE, &request, MINUTE).await;
    let error = call((6, 3)).await.unwrap_err();
    assert!(error.to_string().contains("add_node") && !error.may_have_run(), "{error}");
    assert_eq!(error.kind(), ErrorKind::Address);

    client.add_node(&"server", server.url().authority()).unwrap();
    assert_eq!(call((6, 3)).await.unwrap(), 2);
    assert_eq!(server.call(&"server", DIVIDE, &(8, 2), MINUTE).await.unwrap(), 4);
    let error = call((6, 0)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Failed);
    let error = error.to_string();
    assert!(error.starts_with("node server: call \"divide\": division by zero"), "{error}");
    let other = Method::<bool, u32>::new("divide", Serde);
    let error = client.call(&"server", other, &true, MINUTE).await.unwrap_err().to_string();
    assert!(error.contains("cannot decode the request"), "{error}");
    assert!(client.transport().stats().is_empty());

    let moved = host("server");
    client.add_node(&"server", moved.url()).unwrap();
    assert_eq!(client.call(&"server", URL, &(), MINUTE).await.unwrap(), moved.url().to_string());
    assert_eq!(call((6, 3)).await.unwrap_err().kind(), ErrorKind::Unsupported);
}

#[tokio::test]
async fn two_ids_are_never_the_same_member() {
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
    struct Short(&'static str);

    impl fmt::Display for Short {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(f, "{:.4}", self.0)
        }
    }

    let (local, remote) = (host(1), host("node"));
    local.add_node(&Short("node-a"), remote.url()).unwrap();
    let error = local.call(&Short("node-b"), URL, &(), MINUTE).await.unwrap_err().to_string();
    assert!(error.contains("node-a") && error.contains("node-b"), "{error}");
}

#[tokio::test]
async fn a_host_without_a_port_serves_what_the_application_accepts() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    assert!(Host::unbound(settings(2)).unwrap_err().to_string().contains("HostConfig::address"));
    let server =
        Host::unbound(settings(2).address(listener.local_addr().unwrap()).trusts_network())
            .unwrap();
    server.answer(DIVIDE, async |(a, b)| Ok(a / b));
    let client = host(1);
    client.add_node(&2, server.url()).unwrap();
    tokio::spawn(async move {
        while let Ok((socket, from)) = listener.accept().await {
            server.transport().accept(Box::new(socket), Some(from)).unwrap();
        }
    });
    assert_eq!(client.call(&2, DIVIDE, &(6, 3), MINUTE).await.unwrap(), 2);
}

#[tokio::test]
async fn a_host_at_all_interfaces_needs_an_address() {
    let error = Host::bind(settings(1), "0.0.0.0:0").unwrap_err().to_string();
    assert!(error.contains("0.0.0.0") && error.contains("HostConfig::address"), "{error}");
    let error = Host::listen(1, ClusterId(7), "0.0.0.0:0").unwrap_err().to_string();
    assert!(error.contains("use Host::bind"), "{error}");
    let named = settings(1).address("127.0.0.1:7001");
    let error = Host::bind(named.clone(), "0.0.0.0:0").unwrap_err().to_string();
    assert!(error.contains("secret") && error.contains("trusts_network"), "{error}");
    let host = Host::bind(named.trusts_network(), "0.0.0.0:0").unwrap();
    assert_eq!(host.url().to_string(), "http://127.0.0.1:7001");
}

#[tokio::test]
async fn the_error_for_a_malformed_address_says_what_to_change() {
    let bound = Host::bind(settings(1), "127.0.0.1").unwrap_err().to_string();
    let listened = Host::listen(1, ClusterId(7), "127.0.0.1").unwrap_err().to_string();
    assert!(bound.contains("HOST:PORT") && listened.contains("HOST:PORT"), "{bound}, {listened}");
    let error =
        host(1).add_node(&2u64, "http://ann:sesame@127.0.0.1:7001").unwrap_err().to_string();
    assert!(error.contains("has a user") && !error.contains("sesame"), "{error}");
}

#[tokio::test]
async fn a_stopped_host_does_not_blame_the_address() {
    let [client, server] = ["client", "server"].map(host);
    client.stop().await;
    let added = client.add_node(&"server", server.url().authority()).unwrap_err();
    let called = client.call(&"server", URL, &(), MINUTE).await.unwrap_err();
    assert_eq!([added.kind(), called.kind()], [ErrorKind::Stopped; 2]);
}

#[tokio::test]
async fn a_stopped_host_keeps_nothing_of_its_rafts() {
    let hosts = [0, 1].map(host);
    for node in group(&hosts, 0, 0).await {
        node.stop().await;
        let error = node.forwarder.ensure_linearizable().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Stopped);
        let state = Arc::downgrade(&node.store.0);
        drop(node);
        until(async || state.upgrade().map_or(Ok(()), |_| Err("the state machine lives"))).await;
    }
}

#[tokio::test]
async fn a_call_by_address_with_an_invalid_setting_is_not_to_be_repeated() {
    let server = host("server");
    let client = settings("client").transport(|it| it.timeouts.head = std::time::Duration::ZERO);
    let error = client.call(server.url().authority(), URL, &(), MINUTE).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Config, "{error}");
}
