//! Compares the CPU time of a put with that of etcd 3.5. `.ci/run cost` runs these tests.

use raftwire_memberkit::{Cluster, ETCD_TIMING, Program, Site};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::{env, fs, thread};

const CLIENTS: u32 = 64;
const PUTS_PER_CLIENT: u32 = 1500;
const KEYS_PER_CLIENT: u32 = 100;
const VALUE_BYTES: usize = 256;
const ROUNDS: usize = 3;

fn client(address: &str, id: u32) {
    let mut socket = BufReader::new(TcpStream::connect(address).unwrap());
    let form = format!("value={}", "v".repeat(VALUE_BYTES));
    let rest = format!(
        "HTTP/1.1\r\nHost: a\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: {}\r\n\r\n{form}",
        form.len()
    );
    for put in 0..PUTS_PER_CLIENT {
        let request = format!("PUT /v2/keys/load/{id}/{} {rest}", put % KEYS_PER_CLIENT);
        socket.get_mut().write_all(request.as_bytes()).unwrap();
        let lines = socket.by_ref().lines().map(Result::unwrap);
        let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
        assert!(head[0].starts_with("HTTP/1.1 20"), "{head:?}");
        let length = head.iter().find_map(|line| line.strip_prefix("Content-Length: ")).unwrap();
        socket.read_exact(&mut vec![0; length.parse().unwrap()]).unwrap();
    }
}

fn cpu_seconds(site: &Site) -> f64 {
    // The fields 14 and 15 have the times of the program and of the kernel.
    let stat = fs::read_to_string(format!("/proc/{}/stat", site.process().unwrap().id())).unwrap();
    let fields = stat.rsplit(") ").next().unwrap().split(' ').skip(11).take(2);
    fields.map(|ticks| ticks.parse::<f64>().unwrap()).sum::<f64>()
        / rustix::param::clock_ticks_per_second() as f64
}

/// Returns the microseconds that all members together take for a put. The clients use all members.
fn measure(count: usize, program: Program) -> f64 {
    let flags = [&ETCD_TIMING[..], &["--enable-v2"]].concat();
    let sites = Cluster::mixed(&vec![program; count], "3.5", &flags).members;
    let before: f64 = sites.iter().map(cpu_seconds).sum();
    thread::scope(|scope| {
        for (id, site) in (0..CLIENTS).zip(sites.iter().cycle()) {
            scope.spawn(move || client(&site.client_address, id));
        }
    });
    (sites.iter().map(cpu_seconds).sum::<f64>() - before) * 1e6
        / f64::from(CLIENTS * PUTS_PER_CLIENT)
}

fn compare(count: usize) {
    let round = |_| {
        let [theirs, ours] = [Program::Etcd("3.5"), Program::Raftwire].map(|it| measure(count, it));
        println!(
            "{count} members: etcd {theirs:.1} µs, raftwire {ours:.1} µs, ratio {:.2}",
            ours / theirs
        );
        ours / theirs
    };
    let mut ratios: Vec<_> = (0..ROUNDS).map(round).collect();
    ratios.sort_by(f64::total_cmp);
    let ratio_max = env::var("RAFTWIRE_RATIO_MAX").map_or(0.6, |it| it.parse().unwrap());
    assert!(ratios[ROUNDS / 2] <= ratio_max);
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, and --release"]
fn one_member_takes_at_most_60_percent_of_the_cpu_time_of_etcd() {
    compare(1);
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, and --release"]
fn three_members_take_at_most_60_percent_of_the_cpu_time_of_etcd() {
    compare(3);
}
