//! The rules of a contact, without sockets and without a clock.

use super::*;
use Role::{Dialed, Outgoing};
use StreamKind::{Message, MsgApp};

const SILENCE: ConnectionError = ConnectionError::ReadTimeout(Duration::from_secs(5));
const CLOSED: ConnectionError = ConnectionError::Closed;

fn urls(ports: &[u16]) -> Vec<PeerUrl> {
    ports.iter().map(|port| PeerUrl::verbatim(&format!("http://a:{port}"))).collect()
}

fn contact(ports: &[u16]) -> (Contact, Instant) {
    let now = Instant::now();
    (Contact::new([MemberId(1), MemberId(2)], &urls(ports), Redial::default(), now), now)
}

#[test]
fn cycles_through_the_valid_addresses_in_their_order() {
    let (mut contact, _) = contact(&[3, 0, 1, 2, 1]);
    for url in urls(&[1, 2, 3, 1, 2]) {
        assert_eq!(contact.url().as_ref(), Some(&url));
        contact.skip(&url);
        // The other stream fails at the same address.
        contact.skip(&url);
    }
    contact.set_urls(&urls(&[0]));
    contact.skip(&urls(&[0])[0]);
    assert_eq!(contact.url(), None);
}

#[test]
fn one_failing_connection_does_not_make_a_peer_inactive() {
    let (mut contact, now) = contact(&[1]);
    contact.unreached(&CLOSED);
    assert_eq!(contact.activity(), (None, 0));
    contact.stream_opened(Outgoing, Message, now);
    contact.stream_opened(Dialed, Message, now);
    contact.stream_ended(Dialed, Message, &CLOSED, now);
    contact.unreached(&CLOSED);
    // The last stream ends, and the next attempt decides.
    contact.stream_ended(Outgoing, Message, &CLOSED, now);
    assert_eq!(contact.activity(), (Some(now), 0));
    contact.unreached(&CLOSED);
    contact.unreached(&CLOSED);
    assert_eq!(contact.activity(), (None, 1));
}

#[test]
fn silence_ends_only_the_outgoing_streams_that_are_older() {
    let (mut contact, now) = contact(&[1]);
    for (role, kind) in [(Outgoing, Message), (Dialed, Message), (Dialed, MsgApp)] {
        contact.stream_opened(role, kind, now);
    }
    contact.stream_ended(Dialed, Message, &SILENCE, now);
    assert_eq!((contact.take_effects().silence, contact.activity()), (None, (Some(now), 0)));
    contact.stream_ended(Dialed, MsgApp, &SILENCE, now);
    assert_eq!(contact.take_effects().silence, Some(Duration::from_secs(5)));
    assert_eq!(contact.activity(), (None, 1));
    // The peer restarts and dials, while a dial to it still hangs.
    contact.stream_opened(Dialed, Message, now);
    contact.stream_ended(Dialed, Message, &CLOSED, now);
    contact.stream_opened(Outgoing, MsgApp, now);
    contact.unreached(&SILENCE);
    assert_eq!(contact.take_effects().silence, None);
}

#[test]
fn a_process_without_a_name_displaces_nobody_from_an_address_that_the_name_has_lost() {
    let (mut contact, now) = contact(&[1]);
    let [old, new] = [1, 2].map(|host| SocketAddr::from(([10, 0, 0, host], 1)));
    let at = |address: SocketAddr| Claim { from: Some(address.ip()), ..Claim::default() };
    for address in [old, new] {
        contact.resolved(&urls(&[1])[0], &[address], Some(address.ip()));
    }
    assert_eq!(contact.admit(&at(old), true, now), Membership::Peer, "it may be the only process");
    contact.set_reader(Message, at(new));
    contact.stream_opened(Outgoing, Message, now);
    assert_eq!(
        [old, new].map(|it| contact.admit(&at(it), true, now)),
        [Membership::Moved, Membership::Peer]
    );
}

#[test]
fn a_mute_address_admits_only_a_process_that_no_check_has_refuted() {
    let (mut contact, now) = contact(&[1]);
    let [processes, refuted, new] =
        [1, 2, 3].map(|it| Claim { process: Some(Process(it)), ..Claim::default() });
    contact.stream_opened(Dialed, Message, now);
    for claim in [&refuted, &new] {
        contact.found(&urls(&[1])[0], processes.process);
        assert_eq!(contact.admit(claim, true, now), Membership::Moved);
    }
    contact.found_nobody();
    assert_eq!(
        [&refuted, &new, &processes, &new].map(|it| contact.admit(it, true, now)),
        [Membership::Moved, Membership::Peer, Membership::Peer, Membership::Moved]
    );
}

#[test]
fn a_silent_peer_counts_as_old_only_if_it_has_not_just_frozen() {
    let refused = ConnectionError::Dial(std::io::ErrorKind::ConnectionRefused.into());
    for (end, is_refused, seconds, is_old) in [
        (SILENCE, false, 29, false),
        (SILENCE, false, 30, true),
        (SILENCE, true, 5, true),
        (CLOSED, false, 5, true),
    ] {
        let (mut contact, now) = contact(&[1]);
        contact.stream_opened(Dialed, Message, now);
        contact.stream_ended(Dialed, Message, &end, now);
        if is_refused {
            contact.stream_failed(Message, None, &refused);
        }
        contact.record_finding(Finding::Silent, now + Duration::from_secs(seconds));
        assert_eq!(contact.is_old(), Some(is_old), "{end}, {is_refused}, {seconds} s");
    }
}

#[test]
fn a_request_of_the_peer_ends_the_wait_for_the_first_dial() {
    let (mut contact, now) = contact(&[1]);
    contact.lookup_is_slow();
    contact.asked(None, now);
    assert_eq!(contact.is_presumed_old(), Some(false));
    // A request may come from a process that has since gone back to the old network. So it changes no verdict.
    contact.record_finding(Finding::Other, now);
    contact.asked(None, now);
    assert_eq!(contact.is_presumed_old(), Some(true));
}

#[test]
fn a_slow_first_lookup_counts_as_the_old_network_until_its_dial_ends() {
    for (finding, is_old) in
        [(Finding::Raftwire, false), (Finding::Nothing, false), (Finding::Other, true)]
    {
        let (mut contact, now) = contact(&[1]);
        contact.lookup_is_slow();
        assert_eq!((contact.is_old(), contact.is_presumed_old()), (None, Some(true)));
        contact.record_finding(finding, now);
        assert_eq!([contact.is_old(), contact.is_presumed_old()], [Some(is_old); 2]);
    }
}

#[test]
fn endless_signs_of_life_end_only_a_few_pauses() {
    let (mut contact, start) = contact(&[1]);
    for now in (0..1000).map(|step| start + Duration::from_millis(10 * step)) {
        contact.asked(Some(Process(7)), now);
        contact.stream_opened(Outgoing, Message, now);
        contact.stream_ended(Outgoing, Message, &CLOSED, now);
    }
    assert_eq!(contact.wakes(), 4);
    contact.asked(Some(Process(8)), start + Duration::from_secs(10));
    assert_eq!(contact.wakes(), 5, "a new process is news");
}

/// One host name points to three processes, one after the other. All three keep asking for streams.
#[test]
fn only_the_last_process_found_is_admitted_while_it_answers() {
    for seed in 0..200 {
        let (mut random, (mut contact, now)) = (fastrand::Rng::with_seed(seed), contact(&[1]));
        let (url, mut behind) = (&urls(&[1])[0], Some(Process(0)));
        contact.found(url, behind);
        contact.stream_opened(Dialed, Message, now);
        for _ in 0..100 {
            let claim = Claim { process: Some(Process(random.u64(..3))), ..Claim::default() };
            match random.u8(..3) {
                0 => {
                    behind = claim.process;
                    contact.found(url, behind);
                }
                1 => contact.record_finding(Finding::Other, now),
                _ => {
                    let is_admitted = contact.admit(&claim, true, now) == Membership::Peer;
                    assert_eq!(is_admitted, claim.process == behind, "seed {seed}");
                    let is_known = is_admitted || contact.is_superseded(claim.process);
                    assert!(contact.take_doubt() || is_known, "seed {seed}");
                }
            }
            assert_eq!(
                contact.admit(&Claim::default(), true, now),
                Membership::Moved,
                "a request without a process id"
            );
            contact.take_doubt();
            assert_eq!(contact.is_old(), Some(false), "seed {seed}");
        }
    }
}
