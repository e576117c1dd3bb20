//! Measures the requests that go first, while the member gets twice the load that it can take.

#![cfg_attr(debug_assertions, allow(dead_code, reason = "only a release build is measured"))]
#![allow(clippy::disallowed_methods, reason = "a measurement uses the clock, threads and sleep")]

use super::frames::{PUT, RANGE, prefixed};
use crate::gateway::web::{Web, start};
use bytes::BufMut;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use prost::Message;
use raftwire_etcd::messages::{AlarmRequest, AlarmResponse};
use raftwire_memberkit::client::Client;
use raftwire_memberkit::{ETCD_TIMING, put_request, range_request, wait};
use std::io::{BufReader, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::{Duration, Instant};
use tonic::body::Body;

const CONNECTIONS: u32 = 8;
/// The member allows so many open requests on a connection. Further ones wait in the client, as with Go's.
const STREAMS_MAX: u32 = 10_000;
const PHASE: Duration = Duration::from_secs(5);
const PROBES: u32 = 400;

fn put_frame(out: &mut Vec<u8>, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
    out.put_uint(payload.len() as u64, 3);
    out.extend([kind, flags]);
    out.put_u32(stream);
    out.extend(payload);
}

/// Sends requests at a fixed rate for a [`PHASE`], with at most `open_max` open. Returns the responses a second.
///
/// It writes prepared frames, so that it costs far less than the member.
fn load(address: &str, path: &str, body: &[u8], rate: f64, open_max: u32) -> f64 {
    let mut socket = TcpStream::connect(address).unwrap();
    socket.set_nodelay(true).unwrap();
    let mut out = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    put_frame(&mut out, 4, 0, 0, &[]);
    put_frame(&mut out, 8, 0, 0, &0x7fff_0000_u32.to_be_bytes());
    let path_len = path.len().try_into().unwrap();
    let head =
        [&[0x83, 0x86, 4, path_len], path.as_bytes(), b"\x0f\x10\x10application/grpc"].concat();
    let (mut reader, answered) = (BufReader::new(socket.try_clone().unwrap()), AtomicU32::new(0));
    thread::scope(|scope| {
        scope.spawn(|| {
            let (mut head, mut payload) = ([0; 9], [0; 1 << 16]);
            while reader.read_exact(&mut head).is_ok() {
                let _ = reader
                    .read_exact(&mut payload[..usize::from(head[1]) << 8 | usize::from(head[2])]);
                // A stream ends with trailers, or with a reset.
                if matches!((head[3], head[4] & 1), (1, 1) | (3, _)) {
                    answered.fetch_add(1, Ordering::Relaxed);
                }
            }
        });
        let (begin, mut sent) = (Instant::now(), 0);
        while begin.elapsed() < PHASE {
            let (due, end) =
                (rate * begin.elapsed().as_secs_f64(), answered.load(Ordering::Relaxed) + open_max);
            while f64::from(sent) < due && sent < end {
                put_frame(&mut out, 1, 4, 2 * sent + 1, &head);
                put_frame(&mut out, 0, 1, 2 * sent + 1, body);
                sent += 1;
            }
            socket.write_all(&out).unwrap();
            out.clear();
            thread::sleep(Duration::from_millis(1));
        }
        socket.shutdown(Shutdown::Both).unwrap();
        f64::from(answered.load(Ordering::Relaxed)) / PHASE.as_secs_f64()
    })
}

/// Begins a request every 10 ms, whether the others have ended or not. Returns the 99th percentile of their times.
async fn p99(request: impl Fn() -> BoxFuture<'static, ()>) -> Duration {
    let begin = Instant::now() + Duration::from_millis(500);
    let probes = (0..PROBES).map(|number| {
        let (due, request) = (begin + number * Duration::from_millis(10), request());
        tokio::spawn(async move {
            tokio::time::sleep_until(due.into()).await;
            request.await;
            due.elapsed()
        })
    });
    let mut times: Vec<_> = join_all(probes).await.into_iter().map(Result::unwrap).collect();
    times.sort_unstable();
    times[times.len() * 99 / 100]
}

async fn probe(name: &str, web: Web, client: Client) {
    match name {
        "health" => assert_eq!(web.send("GET /health", &[], Body::empty()).await.status(), 200),
        "renewal" => assert_eq!(client.renew(1).await.unwrap(), 600),
        "alarms" => {
            let listed = client.call("Maintenance/Alarm", AlarmRequest::default());
            let _: AlarmResponse = listed.await.unwrap();
        }
        _ => drop(client.members(true).await.unwrap()),
    }
}

#[cfg_attr(not(debug_assertions), test, ignore = "measures time: run it alone, on a quiet machine")]
fn first_requests_take_less_than_100_ms_at_twice_the_load() {
    let put = put_request("a", vec![7; 256]);
    let range = range_request("a", "");
    let mut worst = Duration::ZERO;
    for (path, request) in [(PUT, put.encode_to_vec()), (RANGE, range.encode_to_vec())] {
        let (site, [web, _]) = start(&[&ETCD_TIMING[..], &["--quota-backend-bytes=-1"]].concat());
        let (client, body) = (site.client(), prefixed(0, &request));
        web.post("lease/grant", r#"{"ID":1,"TTL":600}"#);
        wait(client.put(put.clone())).unwrap();
        let all = |rate: f64, open_max| {
            let one = || load(&web.address, path, &body, rate / f64::from(CONNECTIONS), open_max);
            thread::scope(|scope| {
                let loads: Vec<_> = (0..CONNECTIONS).map(|_| scope.spawn(one)).collect();
                loads.into_iter().map(|load| load.join().unwrap()).sum::<f64>()
            })
        };
        let capacity = all(f64::MAX, 512);
        let names = ["health", "renewal", "alarms", "members"];
        let (web, client) = (&web, &client);
        let probes =
            names.map(|name| p99(move || probe(name, web.clone(), client.clone()).boxed()));
        let (served, times) = thread::scope(|scope| {
            let served = scope.spawn(|| all(2.0 * capacity, STREAMS_MAX));
            let times = wait(join_all(probes));
            (served.join().unwrap(), times)
        });
        println!("{path}: {capacity:.0}/s at most, {served:.0}/s at twice that load");
        names.iter().zip(&times).for_each(|(name, time)| println!("  {name}: p99 {time:.1?}"));
        worst = times.into_iter().fold(worst, Duration::max);
    }
    assert!(worst < Duration::from_millis(100));
}
