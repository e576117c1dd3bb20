//! Clients that do anything in any order.

use super::client::{Client, MIB, Server, message};
use crate::frame::{self, Prefix};
use bytes::BufMut;
use proptest::prelude::*;

const PATHS: [&str; 6] = ["/put", "/wait", "/large", "/list", "/watch", "/echo"];
const LENS: [usize; 7] = [0, 3, 2000, 16_000, 140_000, 2 * MIB, 3 * MIB];

async fn run(steps: Vec<(u8, u32, usize, bool)>) {
    let server = Server::default();
    let (mut client, mut streams) = (Client::new(&server), 0);
    for (action, stream, choice, flag) in steps {
        let stream = 2 * (stream % u32::max(streams, 1)) + 1;
        let len = LENS[choice % LENS.len()];
        match action {
            _ if action < 2 || streams == 0 => {
                client.open(PATHS[choice % PATHS.len()], &[]);
                streams += 1;
            }
            // The beginning of a message, which may be compressed, without regard for the windows.
            2..5 => {
                let sent = 5 + len.min(16_000);
                let flags = if action == 2 { frame::END_STREAM } else { 0 };
                Prefix { len: sent, kind: frame::DATA, flags, stream }.write(&mut client.output);
                client.output.put_u8(flag.into());
                client.output.put_uint(len as u64, 4);
                client.output.put_bytes(0, sent - 5);
            }
            5 => client.send(stream, message(len.min(140_000)), flag),
            6 => frame::write_number(&mut client.output, frame::RST_STREAM, stream, 8),
            7 => client.allow(if flag { 0 } else { stream }, 1 + len.min(140_000)),
            // So many calls shrink the windows.
            8 if choice < 10 => {
                (0..70).for_each(|_| _ = client.call("/put", message(125_000)));
                streams += 70;
            }
            _ => client.wait(if flag { 15 } else { 0 }).await,
        }
    }
    client.settle().await;
    assert!(!client.server.is_finished());
    let server_task = std::mem::replace(&mut client.server, tokio::spawn(async { Ok(()) }));
    drop(client);
    let _ = server_task.await.unwrap();
    assert_eq!((server.limits.budget.request_bytes(), server.running(0)), (0, 0));
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(50) })]

    #[test]
    fn the_connection_goes_on_and_returns_all_memory(
        steps in prop::collection::vec((0..11_u8, any::<u32>(), 0..420_usize, any::<bool>()), 0..80),
    ) {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_time().start_paused(true).build().unwrap().block_on(run(steps));
    }
}
