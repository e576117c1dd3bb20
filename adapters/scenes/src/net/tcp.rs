//! What the kernels do: the handshake, segments, windows, retransmissions and resets.

use super::{Ip, Net, Pid};
use bytes::{Bytes, BytesMut};
use std::collections::VecDeque;
use std::task::Waker;

pub(super) const SEND_BUFFER_BYTES: usize = 128 << 10;
const WINDOW_BYTES: usize = 1 << 20;
const BACKLOG: usize = 128;
const HEADER_BYTES: u64 = 52;

/// The connections of a link take turns, and each turn lasts at most this long.
const TURN_MS: u64 = 5;

/// These three are as in Linux.
const SYN_RETRY_MICROS: u64 = 1_000_000;
const RETRY_MICROS_MIN: u64 = 200_000;
const RETRY_MICROS_MAX: u64 = 120_000_000;

/// One end of a connection.
#[derive(Default)]
pub(super) struct End {
    pub(super) ip: Ip,
    /// The accepting end has no process until the handshake.
    pub(super) pid: Option<Pid>,
    pub(super) unsent: BytesMut,
    pub(super) unread: VecDeque<Bytes>,
    /// The bytes that are unread, or on their way to this end.
    pub(super) window_used: usize,
    pub(super) reader: Option<Waker>,
    pub(super) writer: Option<Waker>,
    pub(super) is_connected: bool,
    pub(super) is_shut_down: bool,
    pub(super) is_reset: bool,
    pub(super) has_eof: bool,
    is_closed: bool,
    has_sent_eof: bool,
    /// A `Packet::Turn` is scheduled.
    is_waiting: bool,
    retry_micros: u64,
    /// When this end sent its oldest unacknowledged segment. Set only while the return path is cut.
    unacked_since: Option<u64>,
}

pub(super) enum Packet {
    /// The end sends a SYN, or repeats it.
    Dial,
    /// The end may send its next segment.
    Turn,
    Syn,
    SynAck,
    Data(Bytes),
    Eof,
    Reset,
}

impl Net {
    pub(super) fn handle(&mut self, index: usize, packet: Packet, micros: u64) {
        let (own, other) = (self.ends[index].ip, self.ends[index ^ 1].ip);
        let end = &mut self.ends[index];
        match packet {
            Packet::Dial if end.is_closed => {}
            Packet::Dial => {
                let is_lost = self.is_cut(own, other)
                    || self.is_cut(other, own)
                    || self.firewalls.contains(&(own, other))
                    || self.host(other).backlog.len() >= BACKLOG;
                match is_lost {
                    true => self.schedule(micros + SYN_RETRY_MICROS, index, Packet::Dial),
                    false => self.transmit(index, Packet::Syn, micros),
                }
            }
            Packet::Turn => {
                end.is_waiting = false;
                self.pump(index, micros);
            }
            Packet::Syn => self.answer_syn(index, micros),
            Packet::SynAck => {
                end.is_connected = true;
                self.wake_reader(index);
                self.pump(index, micros);
            }
            Packet::Data(_) if end.is_closed || end.is_reset => {
                end.window_used = 0;
                if !self.is_cut(own, other) {
                    self.transmit(index, Packet::Reset, micros);
                }
            }
            Packet::Data(bytes) => {
                end.unread.push_back(bytes);
                self.wake_reader(index);
            }
            Packet::Eof => {
                end.has_eof = true;
                self.wake_reader(index);
            }
            Packet::Reset => {
                (end.is_reset, end.unsent) = (true, BytesMut::new());
                self.wake_reader(index);
                self.wake_writer(index);
            }
        }
    }

    fn answer_syn(&mut self, index: usize, micros: u64) {
        let (ip, dialer) = (self.ends[index].ip, self.ends[index ^ 1].ip);
        let has_broken_egress = self.host(dialer).has_broken_egress;
        let host = self.host(ip);
        if host.has_broken_sidecar || has_broken_egress {
            self.transmit(index, Packet::SynAck, micros);
            // A sidecar's close is a reset if the request has arrived by then.
            let last = if index % 4 == 1 { Packet::Reset } else { Packet::Eof };
            self.ends[index].is_closed = true;
            self.transmit(index, last, micros + 1000);
        } else if let Some(pid) = host.listener {
            host.backlog.push_back(index);
            (self.ends[index].pid, self.ends[index].is_connected) = (Some(pid), true);
            self.wake_acceptor(ip);
            self.transmit(index, Packet::SynAck, micros);
        } else {
            self.transmit(index, Packet::Reset, micros);
        }
    }

    /// Sends the next segment of an end, if the window and the link allow it.
    pub(super) fn pump(&mut self, index: usize, micros: u64) {
        let (end, other) = (&self.ends[index], &self.ends[index ^ 1]);
        if end.is_waiting || end.is_reset || !end.is_connected {
            return;
        }
        let (route, link) = ((end.ip, other.ip), self.link(end.ip, other.ip));
        let turn = usize::try_from(link.bytes_per_second * TURN_MS / 1000).unwrap_or(usize::MAX);
        let room = WINDOW_BYTES.saturating_sub(other.window_used);
        let len = end.unsent.len().min(room).min(turn.max(1448));
        let sends_eof = end.unsent.is_empty() && end.is_shut_down && !end.has_sent_eof;
        if len == 0 && !sends_eof {
            return;
        }
        let (is_cut, lacks_acks) = (self.is_cut(route.0, route.1), self.is_cut(route.1, route.0));
        let end = &mut self.ends[index];
        end.is_waiting = true;
        end.unacked_since = lacks_acks.then(|| end.unacked_since.unwrap_or(micros));
        // After the retransmission timeout, TCP sends no new data until an acknowledgement arrives.
        if is_cut || end.unacked_since.is_some_and(|since| micros >= since + RETRY_MICROS_MIN) {
            end.retry_micros = (2 * end.retry_micros).clamp(RETRY_MICROS_MIN, RETRY_MICROS_MAX);
            let retry = micros + end.retry_micros;
            return self.schedule(retry, index, Packet::Turn);
        }
        (end.retry_micros, end.has_sent_eof) = (0, sends_eof);
        let data = end.unsent.split_to(len).freeze();
        // Linux wakes a writer once a third of the buffer is free.
        if end.unsent.len() <= SEND_BUFFER_BYTES * 2 / 3 {
            self.wake_writer(index);
        }
        self.ends[index ^ 1].window_used += len;
        let bytes = len as u64 + HEADER_BYTES;
        self.sent_bytes += bytes;
        self.old_bytes +=
            if self.hosts.get(&route.0).is_some_and(|it| it.is_old) { bytes } else { 0 };
        self.digest =
            (self.digest.rotate_left(5) ^ micros ^ bytes << 32).wrapping_mul(0x1_0000_01b3);
        let busy_until = self.busy_until.entry(route).or_default();
        *busy_until = micros.max(*busy_until) + bytes * 1_000_000 / link.bytes_per_second;
        let sent = *busy_until;
        self.schedule(sent, index, Packet::Turn);
        self.transmit(index, if sends_eof { Packet::Eof } else { Packet::Data(data) }, sent);
    }

    pub(super) fn close(&mut self, index: usize) {
        let (micros, other) = (self.now_ms * 1000, self.ends[index ^ 1].ip);
        let end = &mut self.ends[index];
        if end.is_closed {
            return;
        }
        (end.is_closed, end.is_shut_down, end.reader, end.writer) = (true, true, None, None);
        let (own, has_unread) = (end.ip, !std::mem::take(&mut end.unread).is_empty());
        if has_unread && !end.is_reset {
            end.is_reset = true;
            if !self.is_cut(own, other) {
                self.transmit(index, Packet::Reset, micros);
            }
        }
        self.pump(index, micros);
    }

    /// Lets a packet that leaves an end at `micros` arrive at the other end.
    fn transmit(&mut self, from: usize, packet: Packet, micros: u64) {
        let link = self.link(self.ends[from].ip, self.ends[from ^ 1].ip);
        self.schedule(micros + 500 + 1000 * link.latency_ms, from ^ 1, packet);
    }

    fn wake_reader(&mut self, index: usize) {
        let waker = self.ends[index].reader.take();
        self.wake(self.ends[index].pid, waker);
    }

    fn wake_writer(&mut self, index: usize) {
        let waker = self.ends[index].writer.take();
        self.wake(self.ends[index].pid, waker);
    }
}
