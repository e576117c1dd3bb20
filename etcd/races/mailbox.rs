//! Races in the mailbox. This is the module `node::mailbox::races` of `raftwire-consensus`.
//!
//! shuttle reports a lost wake-up or a lost request as a deadlock. It does not switch threads inside tokio's channels.

mod explore;

use super::{ClientRequest, Input, Mailbox, ProposeOptions, Queues, RECEIVED_BYTES_MAX};
use crate::state_machine::tests::Tally;
use bytes::Bytes;
use raftwire::raftpb::Message;
use shuttle::future::block_on;
use shuttle::thread;
use std::future::poll_fn;

/// How many normal proposals the loop takes in a turn.
const ROOM: usize = 1;

/// Runs `test` with a new mailbox for each schedule.
fn explore(test: impl Fn(&Mailbox<Tally>) + Send + Sync + 'static) {
    let core = std::sync::Mutex::new(super::tests::core());
    explore::explore(move || {
        let mailbox = Mailbox::new(&core.lock().unwrap());
        test(&mailbox);
    });
}

/// Calls the mailbox as the member's loop does, until a client stops it. Returns the number of inputs of each turn.
///
/// Answers each proposal with a sequence number. Uses no timer, because a periodic wake-up would hide a missed notification.
fn serve(mailbox: &Mailbox<Tally>) -> Vec<usize> {
    let (mut taken, mut inputs, mut position) = (Queues::default(), Vec::new(), 0);
    loop {
        mailbox.swap(&mut taken, ROOM);
        inputs.push(taken.inputs.drain(..).count());
        for proposal in taken.proposals.drain(..) {
            assert_eq!(proposal.data[..], proposal.request.to_be_bytes());
            position += 1;
            proposal.answer.unwrap().send(Ok(position)).unwrap();
        }
        for request in taken.requests.drain(..) {
            let ClientRequest::Read { answer } = request else {
                mailbox.end(None);
                return inputs;
            };
            answer.send(Ok(())).unwrap();
        }
        if mailbox.is_empty(ROOM) {
            block_on(mailbox.woken());
        }
    }
}

/// Queues a proposal at once. The future returns its position, or `None` if the mailbox has dropped it.
fn propose(mailbox: &Mailbox<Tally>, is_urgent: bool) -> impl Future<Output = Option<u64>> {
    let options = ProposeOptions { is_urgent, term: None };
    let answer = mailbox.propose(options, |id, out| out.extend_from_slice(&id.to_be_bytes()));
    async { answer.await.ok().map(Result::unwrap) }
}

/// Returns whether the loop has answered a read.
fn read(mailbox: &Mailbox<Tally>) -> bool {
    block_on(mailbox.ask(|answer| ClientRequest::Read { answer })).is_ok()
}

#[test]
fn the_loop_gets_each_request_in_order() {
    explore(|mailbox| {
        thread::scope(|scope| {
            scope.spawn(|| serve(mailbox));
            let clients = [false, true].map(|is_urgent| {
                scope.spawn(move || {
                    let answers = [propose(mailbox, is_urgent), propose(mailbox, is_urgent)];
                    assert!(answers.map(|answer| block_on(answer).unwrap()).is_sorted());
                    assert!(read(mailbox));
                })
            });
            clients.into_iter().for_each(|client| client.join().unwrap());
            assert_eq!(mailbox.queues().proposed_bytes, 0);
            mailbox.request(ClientRequest::Stop);
        });
    });
}

#[test]
fn no_client_waits_for_a_member_that_has_ended() {
    explore(|mailbox| {
        thread::scope(|scope| {
            scope.spawn(|| serve(mailbox));
            scope.spawn(|| [false, true].map(|it| block_on(propose(mailbox, it))));
            scope.spawn(|| [read(mailbox), read(mailbox)]);
            mailbox.request(ClientRequest::Stop);
            assert!(block_on(mailbox.ended()).is_none());
            assert!(!read(mailbox));
        });
    });
}

#[test]
fn streams_wait_while_the_mailbox_is_full_and_then_go_on() {
    const STREAMS: usize = 2;
    const MESSAGES: usize = 3;
    let context = Bytes::from(vec![0; RECEIVED_BYTES_MAX]);
    explore(move |mailbox| {
        let receive = || {
            for _ in 0..MESSAGES {
                block_on(poll_fn(|cx| mailbox.poll_ready(cx)));
                let message = Message { context: Some(context.clone()), ..Message::default() };
                mailbox.add_input(Input::Message { message, received_ns: 0 });
                mailbox.wake();
            }
        };
        thread::scope(|scope| {
            let member = scope.spawn(|| serve(mailbox));
            let streams = [(); STREAMS].map(|()| scope.spawn(receive));
            streams.into_iter().for_each(|stream| stream.join().unwrap());
            mailbox.request(ClientRequest::Stop);
            let inputs = member.join().unwrap();
            assert_eq!(inputs.iter().sum::<usize>(), STREAMS * MESSAGES);
            // One message fills the mailbox, so each stream adds at most one in a turn.
            assert!(inputs.iter().all(|count| *count <= STREAMS), "{inputs:?}");
        });
    });
}

/// Proves that the scheduler switches threads inside the mailbox. Otherwise the other tests would pass blindly.
#[test]
#[should_panic(expected = "the planted race is found")]
fn a_thread_between_a_check_and_its_request_is_found() {
    explore(|mailbox| {
        let stop_once = || mailbox.is_empty(ROOM).then(|| mailbox.request(ClientRequest::Stop));
        let stops = thread::scope(|scope| {
            [(); 2].map(|()| scope.spawn(stop_once)).map(|it| it.join().unwrap())
        });
        assert!(stops.contains(&None), "the planted race is found");
    });
}
