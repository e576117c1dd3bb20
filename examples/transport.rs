//! Connects two members over TCP. The leader sends an entry, and the follower receives it.
//!
//! In a real member, the handler passes messages and events to the raft.

#![allow(clippy::disallowed_methods, reason = "an example may sleep")]

use bytes::Bytes;
use raftwire::raftpb::{Entry, Message, MessageType};
use raftwire::transport::{Driver, Event, MessageHandler, PeerUrl, Transport, TransportConfig};
use raftwire::{ClusterId, MemberId};
use std::error::Error;
use std::net::TcpListener;
use std::sync::{Arc, mpsc};

/// The handler of the leader, which prints messages and events.
struct Printer;

impl MessageHandler<Message> for Printer {
    fn message(&self, from: MemberId, message: Message) {
        println!("{from} sent {:?}", message.message_type);
    }

    fn event(&self, event: &Event<'_>) {
        // With raft-rs, call `report_unreachable` for `Event::Lost`.
        if !event.is_traffic() {
            println!("{event}");
        }
    }
}

fn listen() -> Result<(TcpListener, PeerUrl), Box<dyn Error>> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let url = format!("http://{}", listener.local_addr()?).parse()?;
    Ok((listener, url))
}

fn main() -> Result<(), Box<dyn Error>> {
    // Both transports run on one thread. If you have a tokio runtime, use its handle instead.
    let driver = Driver::start()?;
    let ((listener, leader_url), (follower_listener, peer_url)) = (listen()?, listen()?);

    // A closure is a handler too.
    let (sender, inbox) = mpsc::channel();
    let deliver = move |_from, message: Message| drop(sender.send(message));
    let follower = Transport::new(TransportConfig::new(MemberId(2), ClusterId(7)))?;
    follower.start(Arc::new(deliver), driver.handle())?;
    follower.serve(follower_listener)?;
    follower.add_peer(MemberId(1), &[leader_url])?;

    let entry = Entry { term: 5, index: 11, data: Some(Bytes::from("put")), ..Entry::default() };
    let message = Message {
        message_type: MessageType::APP,
        from: MemberId(1),
        to: MemberId(2),
        term: 5,
        log_term: 5,
        index: 10,
        entries: vec![entry].into(),
        ..Message::default()
    };
    let handler = Arc::new(Printer);
    // In the README from here
    let transport = Transport::new(TransportConfig::new(MemberId(1), ClusterId(7)))?;
    transport.start(handler, driver.handle())?;
    transport.serve(listener)?;
    transport.add_peer(MemberId(2), &[peer_url])?;
    transport.send(&message)?;
    // To here
    println!("the follower received {:?}", inbox.recv()?.entries);
    driver.handle().block_on(async {
        transport.stop().await;
        follower.stop().await;
    });
    Ok(())
}
