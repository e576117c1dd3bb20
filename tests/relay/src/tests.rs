use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Instant;

use super::*;

fn relays(round_trip_us: Option<u64>, bits_per_s: Option<u64>) -> Relays {
    let round_trip = Duration::from_micros(round_trip_us.unwrap_or(0));
    Relays::start(Line { round_trip, bits_per_s, ..Line::default() }).unwrap()
}

/// Returns the ends of a connection through a new relay.
fn connection(relays: &Relays) -> (TcpStream, TcpStream) {
    let (member, address) = listen().unwrap();
    let dialer = TcpStream::connect(relays.in_front_of(address).unwrap()).unwrap();
    (dialer, member.accept().unwrap().0)
}

#[test]
fn a_handshake_and_an_answer_each_take_a_round_trip() {
    let (relays, began) = (relays(Some(20_000), None), Instant::now());
    let (mut dialer, mut member) = connection(&relays);
    assert!(began.elapsed() >= Duration::from_millis(20));
    let began = Instant::now();
    dialer.write_all(b"ping").unwrap();
    dialer.shutdown(Shutdown::Write).unwrap();
    assert_eq!(io::read_to_string(&member).unwrap(), "ping");
    member.write_all(b"pong").unwrap();
    drop(member);
    assert_eq!(io::read_to_string(dialer).unwrap(), "pong");
    assert!(began.elapsed() >= Duration::from_millis(20));
    assert_eq!(relays.bytes(), 8);
}

#[test]
fn all_relays_and_directions_share_the_bandwidth() {
    let relays = relays(None, Some(8_000_000));
    let (first, second) = (connection(&relays), connection(&relays));
    let mut sent = vec![0; 50_000];
    fastrand::fill(&mut sent);
    let (sent, began) = (&sent, Instant::now());
    thread::scope(|scope| {
        for (mut from, mut to) in [first, (second.1, second.0)] {
            scope.spawn(move || from.write_all(sent).unwrap());
            scope.spawn(move || {
                let mut received = Vec::new();
                to.read_to_end(&mut received).unwrap();
                assert!(received == *sent);
            });
        }
    });
    assert!(began.elapsed() >= Duration::from_millis(100));
}

#[test]
fn a_member_that_does_not_read_stops_the_sender() {
    let relays = relays(Some(1000), None);
    let (mut dialer, _member) = connection(&relays);
    dialer.set_write_timeout(Some(Duration::from_millis(200))).unwrap();
    // A write blocks only after the relay's window and the kernel's socket buffers are full. That takes several MiB.
    let block = vec![0; 1 << 20];
    assert!((0..256).any(|_| dialer.write_all(&block).is_err()));
}

#[test]
fn a_bypass_hardly_waits() {
    let relays = relays(Some(3_600_000_000), Some(1));
    relays.bypass(true);
    let (member, address) = listen().unwrap();
    let dialer = TcpStream::connect(relays.in_front_of(address).unwrap()).unwrap();
    dialer.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    thread::spawn(move || member.accept().unwrap().0.write_all(b"now").unwrap());
    assert_eq!(io::read_to_string(dialer).unwrap(), "now");
}

#[test]
fn a_rule_reads_the_head_and_holds_or_cuts_its_connection() {
    let relays = Relays::start(Line { reads_heads: true, ..Line::default() }).unwrap();
    let (member, address) = listen().unwrap();
    let relay = relays.in_front_of(address).unwrap();
    let [(mut held, mut held_end), (mut other, mut other_end)] = ["a", "b"].map(|name| {
        let mut dialer = TcpStream::connect(relay).unwrap();
        write!(dialer, "{name}\r\n\r\n").unwrap();
        let mut end = member.accept().unwrap().0;
        end.read_exact(&mut [0; 5]).unwrap();
        (dialer, end)
    });
    let for_a = |passage| {
        relays.set_rule(move |it| if it.head.starts_with(b"a") { passage } else { Passage::Open });
    };
    for_a(Passage::Held);
    held.write_all(b"1").unwrap();
    other.write_all(b"2").unwrap();
    other_end.read_exact(&mut [0]).unwrap();
    held_end.set_read_timeout(Some(Duration::from_millis(50))).unwrap();
    assert!(held_end.read(&mut [0]).is_err());
    held_end.set_read_timeout(None).unwrap();
    for_a(Passage::Open);
    held_end.read_exact(&mut [0]).unwrap();

    // A cut connection stays closed, even if the next rule allows it at once.
    for_a(Passage::Cut);
    for_a(Passage::Open);
    assert_eq!(held_end.read(&mut [0]).unwrap(), 0);
    relays.close(relay);
    assert_eq!(other_end.read(&mut [0]).unwrap(), 0);
}

#[test]
fn a_chopped_connection_keeps_its_bytes() {
    let relays = Relays::start(Line { chopping_seed: Some(1), ..Line::default() }).unwrap();
    let (mut dialer, mut member) = connection(&relays);
    let (mut sent, mut received) = (vec![0; 1 << 20], Vec::new());
    fastrand::fill(&mut sent);
    let sent = &sent;
    thread::scope(|scope| {
        scope.spawn(move || dialer.write_all(sent).unwrap());
        member.read_to_end(&mut received).unwrap();
    });
    assert!(received == *sent);
}

#[test]
fn a_timer_never_wakes_early() {
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let timer = Timer::new().unwrap();
        for us in [0, 50, 700, 2500] {
            let (time, began) = (Duration::from_micros(us), Instant::now());
            timer.sleep(time).await.unwrap();
            assert!(began.elapsed() >= time);
        }
    });
}
