//! The requests of snapshots in parts.
//!
//! The first byte of the input tells whether the transport has groups, and the second gives the sizes of pieces. Then
//! three bytes describe each request: its kind and its snapshot, its flaw, and its length. Each request has a
//! connection of its own. Properties:
//!
//! - Each response has the status that a model of the protocol predicts.
//! - The handler gets exactly the snapshots that were ended, each once, with its group and its bytes.
//! - Memory stays below [`PEAK_MAX`], whatever length a request announces.

use super::{ME, PEER, RUNTIME, Script, config, lock, sizes_of, within_patience};
use crate::fuzzing::env::Env;
use crate::fuzzing::input::Input;
use crate::http::{HeadLimits, ResponseHead};
use crate::raftpb::{Dialect, Message, MessageType, Snapshot, SnapshotMetadata, Wire};
use crate::transport::{MessageHandler, SnapshotReader, Transport};
use crate::{GroupId, MemberId};
use std::io::{self, Read};
use std::sync::{Arc, Mutex};

const REQUESTS_MAX: usize = 32;

const PART_BYTES_MAX: u64 = 256 << 10;

/// Each request may leave two buffers of 64 KiB behind, until the thread of its snapshot has run.
const PEAK_MAX: usize = REQUESTS_MAX * (128 << 10);

/// The databases that were saved, and the groups that have got a `MsgSnap`.
#[derive(Debug, Default, PartialEq)]
struct Received {
    saved: Vec<(GroupId, Vec<u8>)>,
    delivered: Vec<GroupId>,
}

impl MessageHandler<Message> for Mutex<Received> {
    fn message(&self, from: MemberId, message: Message) {
        self.group_message(from, GroupId(0), message);
    }

    fn group_message(&self, _: MemberId, group: GroupId, _: Message) {
        lock(self).delivered.push(group);
    }

    fn save_snapshot(&self, _: MemberId, _: &Message, from: &mut SnapshotReader) -> io::Result<()> {
        let mut database = Vec::new();
        from.read_to_end(&mut database)?;
        lock(self).saved.push((from.group(), database));
        Ok(())
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Flaw {
    None,
    /// The request repeats the beginning of the snapshot.
    Repeated,
    /// The offset is so far beyond the end.
    Gap(u64),
    Checksum,
    /// The head announces so many bytes more than arrive.
    Cut(u64),
    /// The header of the snapshot has a fourth number.
    Header,
}

/// What the receiver knows of a snapshot.
#[derive(Default)]
struct Known {
    bytes: Vec<u8>,
    /// The status of its end, once the sender has ended it.
    outcome: Option<u16>,
}

/// Writes requests, and predicts what they do.
struct Model {
    has_groups: bool,
    /// The `MsgSnap` with its length. Each snapshot begins with it.
    envelope: Vec<u8>,
    snapshots: [Option<Known>; 2],
    expected: Received,
}

impl Model {
    fn new(has_groups: bool) -> Self {
        let metadata = SnapshotMetadata { index: 5, term: 1, ..SnapshotMetadata::default() };
        let message = Message {
            message_type: MessageType::SNAP,
            from: PEER,
            to: ME,
            snapshot: Some(Box::new(Snapshot { data: None, metadata })),
            ..Message::default()
        };
        let message = message.encode(Dialect::V3_6);
        let envelope = [&(message.len() as u64).to_be_bytes()[..], &message].concat();
        Self { has_groups, envelope, snapshots: [None, None], expected: Received::default() }
    }

    /// Returns the next request, and the status of its response.
    fn request(&mut self, input: &mut Input<'_>) -> (Vec<u8>, u16) {
        let [choice, flaw, len] = [input.byte(), input.byte(), input.byte()];
        let id = choice & 1;
        let kind = ["open", "part", "end", "cancel"][usize::from(choice >> 1 & 3)];
        let distance = [1, PART_BYTES_MAX / 2, u64::MAX >> 2][usize::from(flaw >> 3) % 3];
        let flaw = match flaw & 7 {
            1 => Flaw::Repeated,
            2 => Flaw::Gap(distance),
            3 => Flaw::Checksum,
            4 => Flaw::Cut(distance),
            5 => Flaw::Header,
            _ => Flaw::None,
        };
        let group = GroupId(if self.has_groups { 7 + u64::from(id) } else { 0 });
        let known = self.snapshots[usize::from(id)].as_ref();
        let before = known.filter(|_| flaw != Flaw::Repeated).map_or(&[][..], |it| &it.bytes);
        let content = self.envelope.iter().copied().chain((id..=250).cycle());
        let body: Vec<u8> = content.skip(before.len()).take(len.into()).collect();

        let checksum =
            crc32c::crc32c(&[before, &body].concat()) ^ u32::from(flaw == Flaw::Checksum);
        let offset = before.len() as u64 + if let Flaw::Gap(gap) = flaw { gap } else { 0 };
        let announced = u64::from(len) + if let Flaw::Cut(more) = flaw { more } else { 0 };
        let more = if flaw == Flaw::Header { " 0" } else { "" };
        let dialect = if self.has_groups { "X-Raftwire-Dialect: groups\r\n" } else { "" };
        let head = format!(
            "POST /raftwire/snapshot/{kind} HTTP/1.1\r\nX-Etcd-Cluster-Id: 7\r\nX-Server-From: 2\r\n\
            X-Server-Version: 3.6.0\r\nX-Min-Cluster-Version: 3.0.0\r\nX-Raftwire-Group: {group}\r\n{dialect}\
            X-Raftwire-Snapshot: {id:x} {offset:x} {checksum:x}{more}\r\nContent-Length: {announced}\r\n\r\n"
        );
        let status = self.predict(id, group, kind, flaw, &body);
        ([head.as_bytes(), &body].concat(), status)
    }

    fn predict(&mut self, id: u8, group: GroupId, kind: &str, flaw: Flaw, body: &[u8]) -> u16 {
        let known = &mut self.snapshots[usize::from(id)];
        if flaw == Flaw::Header {
            return 400;
        }
        if matches!(kind, "open" | "cancel") {
            *known = (kind == "open").then(Known::default);
            return 204;
        }
        let Some(Known { bytes, outcome }) = known else { return 404 };
        match flaw {
            Flaw::Cut(more) => return if more > PART_BYTES_MAX { 400 } else { 422 },
            _ if body.is_empty() != (kind == "end") => return 400,
            Flaw::Repeated if (1..=bytes.len()).contains(&body.len()) => {
                return outcome.unwrap_or(204);
            }
            Flaw::Repeated if !bytes.is_empty() => return 409,
            Flaw::Gap(_) => return 409,
            Flaw::Checksum => return 422,
            _ => {}
        }
        if outcome.is_none() {
            bytes.extend(body);
            *outcome = match bytes.strip_prefix(&self.envelope[..]) {
                _ if kind == "part" => None,
                None => Some(400),
                Some(database) => {
                    self.expected.saved.push((group, database.to_vec()));
                    self.expected.delivered.push(group);
                    Some(204)
                }
            };
        }
        outcome.unwrap_or(204)
    }
}

pub(in crate::fuzzing) fn snapshot_parts(input: &[u8], env: &Env) {
    env.check_peak(PEAK_MAX, || run(Input(input)));
}

fn run(mut input: Input<'_>) {
    let mut model = Model::new(input.byte() & 1 == 1);
    let sizes = input.sizes();
    let mut config = config(model.has_groups, Vec::new());
    // A canceled snapshot frees its place on another thread, so a lower limit would make the status depend on timing.
    config.snapshot_limits.receiving_max = REQUESTS_MAX;
    let transport = Transport::new(config).expect("the settings are valid");
    transport.add_peer(PEER, &[]).expect("it is another member");
    let received = Arc::new(Mutex::new(Received::default()));
    transport.start(received.clone(), RUNTIME.handle()).expect("it was not started");

    RUNTIME.block_on(within_patience(async {
        for _ in 0..REQUESTS_MAX.min(input.0.len().div_ceil(3)) {
            let (request, status) = model.request(&mut input);
            let script = Script::new(request.clone(), sizes_of(sizes.clone()), None);
            let played = script.played.clone();
            transport.accept(Box::new(script), None).expect("it was not stopped");
            played.is_dropped.notified().await;
            let written = lock(&played.written);
            let response = ResponseHead::parse(&written, &HeadLimits::default());
            let found = response.ok().flatten().map(|(head, _)| head.status);
            assert_eq!(
                found,
                Some(status),
                "{} {}",
                request.escape_ascii(),
                written.escape_ascii()
            );
        }
        transport.stop().await;
    }));
    assert_eq!(*lock(&received), model.expected);
}
