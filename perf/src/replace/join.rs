//! `raftwire replace join`: measures a new member that receives a snapshot.
//!
//! One etcd holds the data and leads. etcd and raftwire join it alternately. They join as learners, so
//! the leader needs none of them for its quorum.

use std::cell::Cell;
use std::convert::Infallible;
use std::fs;
use std::path::Path;
use std::slice;
use std::time::{Duration, Instant};

use bytes::Bytes;
use clap::value_parser;
use futures_util::future::try_join_all;
use raftwire_etcd::messages::{MemberAddRequest, MemberAddResponse};
use raftwire_launcher::flags::{JOINS, founder_flags};
use raftwire_launcher::log::printable;
use raftwire_launcher::ports::Addresses;
use raftwire_mvcc::messages::{
    PutRequest, RangeRequest, RangeResponse, Request, RequestOp, TxnRequest,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::goals::verdict;
use super::programs::Programs;
use super::screen::Screen;
use crate::bench::machine::Machine;
use crate::bench::room::expect_room_for_data;
use crate::bench::scratch::Scratch;
use crate::member::wait::{PATIENCE, PAUSE, leadership, patiently, while_alive};
use crate::member::{Member, Program};
use crate::runner::QUOTA;
use crate::runner::error::RunError;

/// The goals for the time and for the processor time, relative to etcd's.
const GOALS: [(&str, f64); 2] = [("time until it serves", 1.0), ("CPU time", 0.5)];

/// The limits of a transaction that fills the database. etcd refuses more than 128 puts.
const TXN_PUTS_MAX: usize = 128;
const TXN_BYTES_MAX: usize = 256 << 10;
/// How many transactions are in flight.
const WRITERS: usize = 8;

/// The leader forgets the start of its log after a snapshot, but keeps 5000 entries before it.
const SNAPSHOT_ENTRIES: usize = 1000;
const SMALL_PUTS: usize = 5000 + 2 * SNAPSHOT_ENTRIES;
const SMALL_PUTS_AT_ONCE: usize = 100;

/// The processor time includes this time after the first answer, because work may be left.
const SETTLE_TIME: Duration = Duration::from_secs(1);
/// A member gets this time for each MiB, beyond the time for its start.
const MIB_TIME_MAX: Duration = Duration::from_millis(100);
/// The pause between two puts while a member joins.
const PUT_PAUSE: Duration = Duration::from_millis(50);
const METRICS_BYTES_MAX: u64 = 4 << 20;

#[derive(Debug, clap::Args)]
pub(super) struct Options {
    /// The size of the database
    #[arg(long, value_name = "MIB", default_value_t = 2048, value_parser = value_parser!(u32).range(1..=16_384))]
    mib: u32,

    /// The size of each value
    #[arg(long, value_name = "BYTES", default_value_t = 1024, value_parser = value_parser!(u32).range(1..=1 << 20))]
    value_bytes: u32,

    /// How often each program joins
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = value_parser!(u8).range(1..=25))]
    rounds: u8,
}

/// Lets both programs join. Returns whether the figures meet their goals.
pub(super) async fn measure(
    options: &Options,
    programs: &Programs,
    folder: &Path,
) -> Result<bool, RunError> {
    // The leader's log and database, and the database of the new member.
    expect_room_for_data(folder, 2, 3 * (u64::from(options.mib) << 20))?;
    let scratch = Scratch::inside(folder)?;
    let screen = Screen::new();
    screen.introduce(programs, &scratch);
    screen.say(&Machine::here().to_string());
    let flags = [QUOTA.into(), format!("--snapshot-count={SNAPSHOT_ENTRIES}")];
    let founders = Member::founders(1, scratch.path(), "http", &flags)?;
    let leader = &founders[0];
    leader.start(&programs.etcd)?;

    let time_max = PATIENCE + MIB_TIME_MAX * options.mib;
    let rounds = async {
        leadership(&founders).await?;
        screen.say(&format!("\nfilling etcd with {} MiB", options.mib));
        let (keys, bytes) = fill(leader, options).await?;
        let (mib, value_bytes) = (bytes >> 20, options.value_bytes);
        screen.say(&format!(
            "the database has {mib} MiB: {keys} keys with values of {value_bytes} bytes\n"
        ));
        let (mut figures, mut number) = ([Vec::new(), Vec::new()], 1);
        for round in 0..usize::from(options.rounds) {
            // The two programs take turns at going first.
            for at in [round % 2, 1 - round % 2] {
                let program = [&programs.etcd, &programs.raftwire][at];
                number += 1;
                let [time, cpu] = tokio::select! {
                    joined = join(leader, program, number, keys, time_max, &scratch) => joined?,
                    never = keep_putting(leader) => match never {},
                };
                screen.say(&format!(
                    "{:8} serves after {time:6.2} s, CPU time {cpu:6.2} s",
                    program.kind
                ));
                figures[at].push([time, cpu]);
            }
        }
        Ok::<_, RunError>(figures)
    };
    let mut figures = while_alive(&founders, rounds).await?;

    screen.say(&format!(
        "\n{:22} {:>8} {:>8} {:>7} {:>5}",
        "MEDIAN in s", "etcd", "raftwire", "x etcd", "goal"
    ));
    let mut are_met = true;
    for (at, (name, goal)) in GOALS.into_iter().enumerate() {
        let [etcd, ours] = figures.each_mut().map(|rounds| {
            rounds.sort_by(|a, b| a[at].total_cmp(&b[at]));
            rounds[(rounds.len() - 1) / 2][at].midpoint(rounds[rounds.len() / 2][at])
        });
        let ratio = ours / etcd;
        are_met &= ratio <= goal;
        let verdict = verdict(ratio <= goal);
        screen.say(&format!("{name:22} {etcd:8.2} {ours:8.2} {ratio:7.2} {goal:5.1}  {verdict}"));
    }
    Ok(are_met)
}

/// Fills the leader, and makes it forget the start of its log. Returns the keys and the bytes.
async fn fill(leader: &Member, options: &Options) -> Result<(i64, i64), String> {
    let value: Bytes = (0..options.value_bytes).map(|_| fastrand::u8(..)).collect();
    let puts = (TXN_BYTES_MAX / value.len()).clamp(1, TXN_PUTS_MAX);
    let keys = Cell::new(0);
    let put = |_| {
        let key = format!("key/{:012}", keys.replace(keys.get() + 1)).into();
        let put = PutRequest { key, value: value.clone(), ..PutRequest::default() };
        RequestOp { request: Some(Request::Put(put)) }
    };
    // Writes the requests at once. Returns the size of the database before.
    let write = async |requests: Vec<TxnRequest>| {
        let attempt = async || {
            let (channel, status) = leader.connect().await?;
            try_join_all(requests.iter().map(|request| channel.ask::<()>("KV/Txn", request)))
                .await?;
            Ok(status.db_size)
        };
        patiently("etcd takes no data", attempt).await
    };
    let txn = |success| TxnRequest { success, ..TxnRequest::default() };
    let large = || (0..WRITERS).map(|_| txn((0..puts).map(put).collect())).collect();
    while write(large()).await? < i64::from(options.mib) << 20 {}

    let small = PutRequest { key: "small".into(), ..PutRequest::default() };
    let small = txn(vec![RequestOp { request: Some(Request::Put(small)) }]);
    for _ in 0..SMALL_PUTS / SMALL_PUTS_AT_ONCE {
        write(vec![small.clone(); SMALL_PUTS_AT_ONCE]).await?;
    }
    Ok((keys.get(), write(Vec::new()).await?))
}

/// Puts a key now and then. In an idle cluster, etcd may never serve after a snapshot.
async fn keep_putting(leader: &Member) -> Infallible {
    let request = PutRequest { key: "small".into(), ..PutRequest::default() };
    loop {
        if let Ok((channel, _)) = leader.connect().await {
            while channel.ask::<()>("KV/Put", &request).await.is_ok() {
                sleep(PUT_PAUSE).await;
            }
        }
        sleep(PUT_PAUSE).await;
    }
}

/// Adds a member, starts it, and removes it. Returns its time and processor time in seconds.
async fn join(
    leader: &Member,
    program: &Program,
    number: u64,
    keys: i64,
    time_max: Duration,
    scratch: &Scratch,
) -> Result<[f64; 2], RunError> {
    let addresses = Addresses::find(1)?[0];
    let request = MemberAddRequest {
        peer_urls: vec![format!("http://{}", addresses.peer)],
        is_learner: true,
    };
    let add = async || {
        let channel = leader.connect().await?.0;
        // etcd 3.4 and 3.5 may drop a change that closely follows another one. After a linearizable read they do not.
        channel
            .ask::<()>("KV/Range", &RangeRequest { key: "small".into(), ..Default::default() })
            .await?;
        let added: MemberAddResponse = channel.ask("Cluster/MemberAdd", &request).await?;
        Ok(added.member.ok_or("the answer has no member")?.id)
    };
    let id = patiently("etcd adds no member", add).await?;
    // A member that joins ignores the token.
    let both = founder_flags(&[leader.addresses, addresses], ["http"; 2], "none", |_| {
        Member::data_dir(number)
    });
    let flags = [&both[1][..], &[QUOTA.into(), JOINS.into()]].concat();
    let member = Member::new(number, id, addresses, flags, scratch.path());

    let began = Instant::now();
    member.start(program)?;
    let measure = async {
        let served = timeout(time_max, async {
            while count(&member, "small", "").await != Ok(1) {
                sleep(PAUSE).await;
            }
        });
        let late = format!("{} does not serve after {time_max:?}", program.kind);
        served.await.map_err(|_| late)?;
        let time = began.elapsed();
        sleep(SETTLE_TIME).await;
        let cpu = member.cpu();
        let found = patiently("the new member does not count", async || {
            count(&member, "key/", "key0").await
        })
        .await?;
        if found != keys {
            return Err(RunError::Check(format!("{} has {found} of {keys} keys", program.kind)));
        }
        expect_snapshot(leader, id).await?;
        Ok([time, cpu].map(|time| time.as_secs_f64()))
    };
    let figures = while_alive(slice::from_ref(&member), measure).await?;

    drop(member);
    // A number is encoded like a `MemberRemoveRequest`.
    let remove = async || leader.connect().await?.0.ask::<()>("Cluster/MemberRemove", &id).await;
    patiently("etcd removes no member", remove).await?;
    fs::remove_dir_all(scratch.path().join(Member::data_dir(number)))?;
    Ok(figures)
}

/// Counts keys in the member's own data. A learner serves no other reads.
async fn count(member: &Member, key: &'static str, range_end: &'static str) -> Result<i64, String> {
    let request = RangeRequest {
        key: key.into(),
        range_end: range_end.into(),
        serializable: true,
        count_only: true,
        ..RangeRequest::default()
    };
    Ok(member.connect().await?.0.ask::<RangeResponse>("KV/Range", &request).await?.count)
}

/// Fails unless the leader's metrics say that it has sent a snapshot to the member.
async fn expect_snapshot(leader: &Member, id: u64) -> Result<(), RunError> {
    let read = async {
        let (mut socket, mut metrics) =
            (TcpStream::connect(leader.addresses.clients).await?, String::new());
        socket.write_all(b"GET /metrics HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n").await?;
        socket.take(METRICS_BYTES_MAX).read_to_string(&mut metrics).await.map(|_| metrics)
    };
    let metrics = timeout(PATIENCE, read).await.unwrap_or_else(|late| Err(late.into()));
    let metrics = metrics.map_err(|error| {
        format!("cannot read etcd's metrics: {}", printable(&error.to_string()))
    })?;
    if metrics.contains(&format!("etcd_network_snapshot_send_success{{To=\"{id:x}\"}}")) {
        return Ok(());
    }
    Err(RunError::Check("the member has joined without a snapshot".to_owned()))
}
