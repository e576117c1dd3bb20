//! The settings of a transport.
//!
//! The settings of the pool are in `buf`, and those of TLS in `tls`.

use crate::buf::Pool;
use crate::http::HeadLimits;
use crate::raftpb::Dialect;
use crate::transport::report::names::MemberNames;
use crate::transport::{
    Cleartext, Dial, HttpHandler, PeerUrl, Proxies, SocketOptions, TransportError, Version,
};
use crate::{ClusterId, MemberId, codec};
use std::sync::Arc;
use std::time::Duration;

/// The settings of a [`Transport`](crate::transport::Transport).
///
/// ```
/// use raftwire::{ClusterId, MemberId};
/// use raftwire::transport::TransportConfig;
///
/// let mut config = TransportConfig::new(MemberId(1), ClusterId(0xcdf8_1819_4e3a_8c32));
/// config.queue.bytes_max = 16 << 20;
/// config.urls = vec!["http://10.0.0.1:2380".parse()?];
/// # Ok::<(), raftwire::transport::UrlError>(())
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TransportConfig {
    /// The id of this member.
    pub id: MemberId,
    /// The id of the cluster. Members of other clusters are refused.
    pub cluster: ClusterId,
    /// The version that this member reports. 3.6.0 by default. etcd accepts 3.0 and newer.
    pub version: Version,
    /// The lowest version that a peer may have. 3.0.0 by default, as in etcd. The patch number is ignored.
    /// Streams in both directions are refused to older peers. Lower it to admit members of etcd 2.
    pub version_min: Version,
    /// The addresses of this member, which it sends with each request. None by default.
    pub urls: Vec<PeerUrl>,
    /// The mode, limits and dialect of both streams. By default the mode is strict, the limits are 512 MiB,
    /// and the dialect is that of etcd 3.6. The member ids in it are ignored.
    pub codec: codec::CodecConfig,
    /// Whether the connections carry many raft groups. False by default.
    ///
    /// All members need the same setting, and etcd cannot be one of them. See
    /// [`send_in`](crate::transport::Transport::send_in).
    pub has_groups: bool,
    /// Whether the answers to appends return on the connection of the appends. False by default.
    ///
    /// An answer then carries TCP's acknowledgement, which saves a packet. But it may overtake other messages, and they may
    /// overtake it. Raft tolerates that. Events and statistics still count the answers with the `message` stream.
    ///
    /// This takes effect only between two members that both have the setting.
    pub is_duplex: bool,
    /// Whether streams and snapshots are compressed with Zstandard. False by default.
    ///
    /// **TLS does not hide the sizes of compressed data.** Someone who can write entries and watch the link can then guess
    /// secrets in other entries, byte by byte.
    ///
    /// This takes effect only between two members that both have the setting. Each incoming stream then takes 1 MiB of the
    /// budget of `pool`. Calls, posted messages, and snapshots in one request are not compressed.
    ///
    /// Compression needs up to 2 MiB of memory for each outgoing stream.
    /// The statistics of streams count compressed bytes. For snapshots, the statistics and the rate limit count uncompressed bytes.
    #[cfg(feature = "compression")]
    pub compresses: bool,
    /// Whether an adapter may defer appends. True by default. Nothing else uses this setting.
    ///
    /// While commits follow each other within a millisecond, a follower that is not needed for the quorum gets its appends
    /// in one batch every 1 to 2 ms. That saves system calls and wake-ups. However, that follower lags by up to 2 ms more.
    /// If a faster follower stalls, a commit can also take up to 2 ms longer.
    ///
    /// A follower's appends are not deferred for 10 s after it has sent a proposal, a read or a call.
    pub defers_appends: bool,
    /// The memory for received messages. The process-wide pool by default.
    pub pool: Pool,
    /// The limits of the send queues.
    pub queue: QueueLimits,
    /// The size from which a proposal would delay heartbeats and votes on the `message` stream. 64 KiB by default.
    ///
    /// While such a proposal is written, they are sent as requests of their own, one in each round trip. With `usize::MAX`,
    /// and with groups, they wait for it. Proposals keep their order either way.
    pub large_bytes: usize,
    /// The longest request and the longest answer of a [call](crate::transport::Transport::call). 16 MiB by default, and at most 2 GiB.
    ///
    /// If the caller and the callee have different limits, the lower one applies.
    pub call_bytes_max: usize,
    /// The limits for snapshot requests.
    pub snapshot_limits: SnapshotLimits,
    /// All timeouts, and the heartbeat period.
    pub timeouts: Timeouts,
    /// The waits between attempts to dial a peer.
    pub redial: Redial,
    /// The certificates, and the checks of those of peers. None by default.
    ///
    /// With it, the transport speaks TLS on all connections from [`serve`](crate::transport::Transport::serve), and on those to
    /// peers whose URL begins with `https` or `unixs`.
    #[cfg(feature = "tls-no-provider")]
    pub tls: Option<crate::tls::Tls>,
    /// The secret that members prove to each other on each connection. None by default.
    ///
    /// It protects streams, posted messages, snapshots, calls and probes. Requests for `http_handler` do not need it.
    /// A proxy between the members must pass on TCP, or allow `CONNECT`.
    #[cfg(feature = "secret")]
    pub secret: Option<crate::transport::Secret>,
    /// Whether anybody who can connect may act as a member. False by default.
    ///
    /// A transport that listens beyond loopback, shares a port or gets sockets through
    /// [`accept`](crate::transport::Transport::accept) needs a `secret`, `tls` with a CA, or this setting. Set it only if something
    /// else keeps strangers out, such as a firewall or your own check of each connection.
    pub trusts_network: bool,
    /// What happens to a connection without TLS although `tls` is set, such as one to a peer with `http`.
    /// [`Cleartext::Refuse`] by default.
    pub cleartext: Cleartext,
    /// Connects to peers. By default over TCP or a Unix socket, with the options in `socket`.
    pub dial: Option<Arc<dyn Dial>>,
    /// The proxies through which peers are reached. None by default, whatever the environment says.
    ///
    /// The connection to a proxy is made by `dial`, with a URL that begins with `http`.
    pub proxies: Option<Proxies>,
    /// The options of all sockets that the transport itself dials and accepts.
    pub socket: SocketOptions,
    /// The limits for HTTP heads. Only the fuzz targets change them.
    pub(crate) head: HeadLimits,
    /// How many accepted connections may be open without a stream. 256 by default.
    ///
    /// Another connection closes the oldest one. Connections from peers' addresses are not counted. In addition,
    /// each address may have at most 32. The limit is 2048 for the address of a peer, and for
    /// an address at which a peer reads a stream. All such addresses together may have 8192.
    pub connections_max: usize,
    /// Answers requests that are not for raft, such as `/version`. By default they get 404.
    pub http_handler: Option<Arc<dyn HttpHandler>>,
    /// The application's ids of the members. The adapters set it.
    #[doc(hidden)]
    pub names: MemberNames,
    /// Whether the transport exists only for [`call_address`](crate::transport::call_address).
    #[cfg_attr(not(feature = "tracing"), allow(dead_code, reason = "only the log needs it"))]
    pub(crate) is_for_one_call: bool,
}

impl TransportConfig {
    /// Returns the default settings for member `id`.
    #[must_use]
    pub fn new(id: MemberId, cluster: ClusterId) -> Self {
        Self {
            id,
            cluster,
            version: Version::new(3, 6, 0),
            version_min: Version::new(3, 0, 0),
            urls: Vec::new(),
            codec: codec::CodecConfig { dialect: Dialect::V3_6, ..codec::CodecConfig::default() },
            has_groups: false,
            is_duplex: false,
            #[cfg(feature = "compression")]
            compresses: false,
            defers_appends: true,
            pool: Pool::default(),
            queue: QueueLimits::default(),
            large_bytes: 64 << 10,
            call_bytes_max: 16 << 20,
            snapshot_limits: SnapshotLimits::default(),
            timeouts: Timeouts::default(),
            redial: Redial::default(),
            #[cfg(feature = "tls-no-provider")]
            tls: None,
            #[cfg(feature = "secret")]
            secret: None,
            trusts_network: false,
            cleartext: Cleartext::Refuse,
            dial: None,
            proxies: None,
            socket: SocketOptions::default(),
            head: HeadLimits::default(),
            connections_max: 256,
            http_handler: None,
            names: MemberNames::default(),
            is_for_one_call: false,
        }
    }

    /// Whether `tls` is set. An adapter cannot see if another crate has turned that feature on.
    #[doc(hidden)]
    #[must_use]
    pub const fn has_tls(&self) -> bool {
        #[cfg(feature = "tls-no-provider")]
        return self.tls.is_some();
        #[cfg(not(feature = "tls-no-provider"))]
        false
    }

    /// Returns the name of the dialect, or `None` if etcd can read it.
    pub(crate) const fn dialect_name(&self) -> Option<&'static str> {
        self.codec.dialect.header_name(self.has_groups)
    }

    pub(crate) const fn has_secret(&self) -> bool {
        #[cfg(feature = "secret")]
        return self.secret.is_some();
        #[cfg(not(feature = "secret"))]
        false
    }

    pub(crate) const fn has_compression(&self) -> bool {
        #[cfg(feature = "compression")]
        return self.compresses;
        #[cfg(not(feature = "compression"))]
        false
    }

    /// Checks for settings that cannot work.
    pub(crate) fn check(&self) -> Result<(), TransportError> {
        let Self { timeouts, socket, queue, redial, snapshot_limits: snapshots, .. } = self;
        let limits = &self.codec.limits;
        let keepalive = Duration::from_secs(1)..=KEEPALIVE_MAX;
        let user_timeout = Duration::from_millis(1)..=DAY;
        let faults = [
            (self.id.0 == 0, "the member id is 0"),
            #[cfg(feature = "secret")]
            (
                self.secret.as_ref().is_some_and(crate::transport::Secret::is_empty),
                "a secret is empty",
            ),
            (!self.version.is_at_least(&self.version_min), "version is below version_min"),
            (timeouts.connect.is_zero(), "the connect timeout is 0"),
            (timeouts.head.is_zero(), "the head timeout is 0"),
            (timeouts.first_byte.is_zero(), "the wait for a first byte is 0"),
            (timeouts.idle.is_zero(), "the idle timeout is 0"),
            (timeouts.read.is_zero(), "the read timeout is 0"),
            (timeouts.write.is_zero(), "the write timeout is 0"),
            (timeouts.snapshot.is_zero(), "the snapshot timeout is 0"),
            (timeouts.heartbeat.is_zero(), "the heartbeat period is 0"),
            (
                timeouts.heartbeat >= timeouts.read,
                "the heartbeat period is not shorter than the read timeout",
            ),
            (timeouts.read > DAY, "the read timeout is more than a day"),
            (timeouts.heartbeat > DAY, "the heartbeat period is more than a day"),
            (timeouts.resume > DAY, "the time to resume a snapshot is more than a day"),
            (timeouts.probe > DAY, "the probe period is more than a day"),
            (
                socket.keepalive.is_some_and(|idle| !keepalive.contains(&idle)),
                "socket.keepalive is not between 1 second and 9 hours",
            ),
            (
                socket.user_timeout.is_some_and(|timeout| !user_timeout.contains(&timeout)),
                "socket.user_timeout is not between 1 millisecond and 1 day",
            ),
            (queue.messages_max == 0 || queue.bytes_max == 0, "a queue limit is 0"),
            (redial.wait_min.is_zero(), "redial.wait_min is 0"),
            (redial.wait_min > redial.wait_max, "redial.wait_min is longer than redial.wait_max"),
            (
                limits.message_bytes_max < HEARTBEAT_BYTES,
                "the message limit is too low for a link heartbeat",
            ),
            (
                limits.frame_bytes_max.max(limits.message_bytes_max) > MESSAGE_BYTES_MAX,
                "the message limit is above 2 GiB",
            ),
            (self.call_bytes_max as u64 > MESSAGE_BYTES_MAX, "call_bytes_max is above 2 GiB"),
            (self.connections_max == 0, "connections_max is 0"),
            (
                [snapshots.sending_max, snapshots.receiving_max].contains(&0),
                "a limit for snapshots is 0",
            ),
            (
                snapshots.bytes_per_second.is_some_and(|rate| rate < SNAPSHOT_RATE_MIN),
                "snapshot_limits.bytes_per_second is below 64 KiB",
            ),
        ];
        match faults.into_iter().find(|(is_fault, _)| *is_fault) {
            Some((_, what)) => Err(TransportError::Config(what)),
            None => Ok(()),
        }
    }
}

/// A receiver gives up a snapshot that arrives at a fifth of this rate.
pub(crate) const SNAPSHOT_RATE_MIN: u64 = 64 << 10;

/// The highest limit for messages.
///
/// A chunk must be shorter than 4 GiB. It may contain a full batch and then one more message.
const MESSAGE_BYTES_MAX: u64 = 2 << 30;

/// The longest link heartbeat of any dialect has 30 bytes.
const HEARTBEAT_BYTES: u64 = 64;

/// Linux accepts up to 32767 s.
const KEEPALIVE_MAX: Duration = Duration::from_secs(9 * 3600);

/// The longest allowed times. Longer ones are mistakes, and could overflow when they are added to the current
/// time.
const DAY: Duration = Duration::from_secs(24 * 3600);

/// The limits for snapshot requests.
///
/// A snapshot to etcd is one request. Between members of raftwire it travels in parts, and each part has a checksum.
/// The sender then keeps up to 8 MiB of it in memory, and the receiver up to 9 MiB.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SnapshotLimits {
    /// How many snapshots are sent to one peer at once. 2 by default: a leader sends one at a time, but may
    /// give up a slow one.
    pub sending_max: usize,
    /// How many bytes of snapshots may wait while `sending_max` others are being sent to the same peer.
    ///
    /// A waiting snapshot counts as the length of its message plus 16 KiB.
    ///
    /// The default is 0, so no snapshot waits. Raise it for many groups, unless a timeout of your raft counts the wait. The body of
    /// a waiting snapshot is not counted, and stays open.
    pub waiting_bytes_max: u32,
    /// How many snapshots are received at once from the addresses of peers, and also how many from all other
    /// addresses. 4 by default. Others get 503.
    pub receiving_max: usize,
    /// The longest `MsgSnap` that is received, in bytes and without its database. 128 MiB by default.
    ///
    /// etcd 3.4 and 3.5 put their whole v2 store into it, which can have 87 MB. Newer releases send a few
    /// kilobytes. The memory grows as the bytes arrive.
    ///
    /// If [`uses_threads`](Self::uses_threads) is off, this also limits the size of a received database.
    pub message_bytes_max: u64,
    /// The largest database that is received, in bytes. Unlimited by default, as in etcd.
    ///
    /// A faulty peer may send a database that never ends. Without a limit it fills the disk.
    pub database_bytes_max: u64,
    /// How many bytes all snapshots together send in a second, at most. No limit by default.
    ///
    /// The lowest limit is 64 KiB. A receiver may give up a snapshot that gets less than 13 KiB a second.
    pub bytes_per_second: Option<u64>,
    /// Whether snapshots are sent in parts if the peer is raftwire. Only tests and benchmarks turn it off.
    pub(crate) sends_parts: bool,
    /// Whether the transport reads and saves snapshots on separate threads. True by default.
    ///
    /// Turn it off in a simulation, so that a run repeats exactly. The reader of a body and
    /// [`save_snapshot`](crate::transport::MessageHandler::save_snapshot) then run on the transport's thread, and must not wait for a
    /// task. Only the reader of [`from_async`](crate::transport::SnapshotBody::from_async) may. The transport receives the whole database into
    /// memory before it calls the handler. `message_bytes_max` limits its size.
    pub uses_threads: bool,
    /// Whether a snapshot in parts waits for a peer whose application is slow, however long that takes. True by default.
    #[doc(hidden)]
    pub waits: bool,
}

impl Default for SnapshotLimits {
    fn default() -> Self {
        Self {
            sending_max: 2,
            waiting_bytes_max: 0,
            receiving_max: 4,
            message_bytes_max: 128 << 20,
            database_bytes_max: u64::MAX,
            bytes_per_second: None,
            sends_parts: true,
            uses_threads: true,
            waits: true,
        }
    }
}

/// The limits of a send queue.
///
/// A peer has seven queues. The `msgapp` stream has one, and so have the answers that return on its connection.
/// The `message` stream has one for small messages, and one for messages that may be large, such as proposals.
/// The pipeline has one for appends, one for proposals and one for all others.
///
/// `send` refuses a message that would exceed either limit. A message that is larger than `bytes_max`
/// by itself is accepted if the queue is empty.
///
/// With [groups](TransportConfig::has_groups), `messages_max` of a stream holds for each group. A group also gets no
/// further message queued once it has as many bytes as are still free. So the others always find room.
/// The first 128 KiB in a queue do not count against any group. With lower limits, this amount is smaller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueLimits {
    /// The number of messages. 4096 by default, as in etcd.
    pub messages_max: usize,
    /// The bytes of their frames, including payloads. 64 MiB by default. etcd has no such limit and may queue
    /// gigabytes for a slow peer.
    pub bytes_max: usize,
}

impl Default for QueueLimits {
    fn default() -> Self {
        Self { messages_max: 4096, bytes_max: 64 << 20 }
    }
}

/// The timeouts of a transport, and its heartbeat period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Timeouts {
    /// How long connecting to a peer may take. 2 s by default, as in etcd: 1 s plus an election timeout.
    /// It holds for each address of a host name. The lookup of the name may take longer, and a TLS handshake has its own timeout.
    pub connect: Duration,
    /// How long an accepted connection may take to open a stream, and a dialed peer to respond. 5 s by default.
    ///
    /// A peer sends its request as soon as it is connected, so 5 s leave time for two lost packets. For
    /// connections from peers' addresses the limit applies to each request.
    pub head: Duration,
    /// How long a [shared port](crate::transport::Acceptor) waits for the first byte of a connection. 750 ms by default.
    ///
    /// A silent connection then goes to the application. So each client of a server that speaks first waits this long, but
    /// not longer than [`head`](Self::head). A peer sends as soon as it is connected, and the default leaves time for two
    /// lost packets. A slower peer reaches the application instead, and dials again.
    pub first_byte: Duration,
    /// How long a connection from a peer's address stays open without a request. 15 s by default. etcd sends a
    /// probe every 4 s, so its connections are never closed while a probe is on its way.
    pub idle: Duration,
    /// How long an incoming stream may be silent. 5 s by default, which is three heartbeat periods.
    ///
    /// If all streams from a peer time out, the streams to it end too, because the peer may be dead.
    /// In a dialect of raftwire, a `message` stream also ends if this process was frozen for that long. Its unread proposals are dropped.
    ///
    /// If it is shorter than the peer's heartbeat period, idle streams end. If it is longer, a dead peer is
    /// detected later. etcd has no such timeout since 3.5.
    pub read: Duration,
    /// How long the socket of an outgoing stream may accept no byte. 5 s by default. A large entry may take
    /// longer, as long as there is progress.
    ///
    /// Buffers of sockets and proxies can hide the progress on a slow link. So it also counts as progress if the peer reports
    /// that it has read further bytes. etcd does not report that.
    /// In a dialect of raftwire, the stream also waits as long as the peer's handler or pool is busy.
    pub write: Duration,
    /// The time between two link heartbeats. 5/3 s by default. etcd ends a stream that is silent for 5 s.
    pub heartbeat: Duration,
    /// The time between two probes of a peer. 4 s by default, as in etcd. 0 turns the probes off.
    ///
    /// Probes measure the round trip and the clock difference. They also find the address at which the peer
    /// answers before the transport needs it for a message.
    pub probe: Duration,
    /// How long a peer may take to save a snapshot after it has received all of it. 2 minutes by default.
    ///
    /// It does not limit a snapshot [in parts](SnapshotLimits), because the peer
    /// then reports that it is still saving. Otherwise the sender also waits this long if the network fails after the last byte.
    pub snapshot: Duration,
    /// How long both sides try to continue a snapshot [in parts](SnapshotLimits) after its connection
    /// has broken. 15 s by default. With 0 the snapshot is lost at once.
    ///
    /// The sender treats a connection as broken if a part gets no response within four [`read`](Self::read) timeouts.
    pub resume: Duration,
    /// How long [`stop`](crate::transport::Transport::stop) may take to write all queued messages. 1 s by default. Streams
    /// that are still open then end at once.
    pub stop: Duration,
}

impl Timeouts {
    /// Returns how long a snapshot in parts may pause. A sender needs up to four read timeouts to notice a dead connection.
    pub(crate) fn snapshot_pause_max(&self) -> Duration {
        self.read * 4 + self.resume
    }
}

impl Default for Timeouts {
    fn default() -> Self {
        Self {
            connect: Duration::from_secs(2),
            head: Duration::from_secs(5),
            first_byte: Duration::from_millis(750),
            idle: Duration::from_secs(15),
            read: Duration::from_secs(5),
            write: Duration::from_secs(5),
            heartbeat: Duration::from_millis(1666),
            probe: Duration::from_secs(4),
            snapshot: Duration::from_secs(120),
            resume: Duration::from_secs(15),
            stop: Duration::from_secs(1),
        }
    }
}

/// The waits before the transport dials a peer again.
///
/// The first attempt after a stream has ended follows at once. Further waits double from `wait_min` to
/// `wait_max`. Each is shortened by a random part of up to half, so that members do not dial at the same
/// moment. The ids of the two members seed these parts, so a simulation repeats exactly. A stream that was
/// open for `wait_max` resets the waits. A sign of life from the peer ends a wait at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Redial {
    /// The first wait. 100 ms by default. etcd always waits this long.
    pub wait_min: Duration,
    /// The longest wait. 1 s by default.
    pub wait_max: Duration,
}

impl Default for Redial {
    fn default() -> Self {
        Self { wait_min: Duration::from_millis(100), wait_max: Duration::from_secs(1) }
    }
}
