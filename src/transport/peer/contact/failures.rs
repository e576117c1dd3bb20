//! Remembers the failures of an outage, so that each cause gets one event from each task, and one warning in all.

use crate::error::Fault;
use crate::transport::report::cause_of;
use crate::transport::report::event::Loudness;
use crate::transport::{ConnectionError, PeerUrl, StreamKind};
use std::io::ErrorKind;
use std::mem::{Discriminant, discriminant};

/// How many failures are remembered. The oldest ones belong to addresses that the peer no longer has.
const FAILURES_MAX: usize = 256;

/// The task that has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reporter {
    Stream(StreamKind),
    /// The lane of the pipeline with this number.
    Lane(u8),
    Probe,
    Calls,
}

/// How to report a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FailureReport {
    /// Whether the task has not reported this cause yet.
    pub(crate) is_new: bool,
    pub(crate) loudness: Loudness,
}

#[derive(Debug, Default)]
pub(super) struct Failures(Vec<Failure>);

#[derive(Debug)]
struct Failure {
    reporter: Reporter,
    cause: (Option<PeerUrl>, Kind),
    has_warned: bool,
}

/// The kind of an error, and what tells its causes apart. All ways to refuse a connection are `None`.
type Kind = Option<(Discriminant<ConnectionError>, String)>;

fn kind(error: &ConnectionError) -> Kind {
    use ConnectionError::{Dial, Io, Status};
    let cause = match error {
        // All faults of TLS have the same `ErrorKind`.
        Dial(_) | Io(_) if error.fault() == Some(Fault::Settings) => cause_of(error),
        Dial(cause) | Io(cause) => cause.kind().to_string(),
        Status(status, _) if !error.is_from_proxy() => status.to_string(),
        _ => String::new(),
    };
    (!is_refusal(error)).then(|| (discriminant(error), cause))
}

impl Failures {
    /// `has_dialed` says that a stream is open which this member has dialed.
    pub(super) fn record(
        &mut self,
        reporter: Reporter,
        url: Option<&PeerUrl>,
        error: &ConnectionError,
        is_usual: bool,
        has_dialed: bool,
    ) -> FailureReport {
        let cause = (url.cloned(), kind(error));
        let is_stream = |reporter| matches!(reporter, Reporter::Stream(_));
        // While the streams fail too, their readers give the warning.
        let is_left_to_readers =
            !is_stream(reporter) && !has_dialed && self.0.iter().any(|it| is_stream(it.reporter));
        let loudness = match () {
            () if is_usual => Loudness::Usual,
            () if is_left_to_readers => Loudness::Echo,
            () if self.0.iter().any(|it| it.has_warned && it.cause == cause) => Loudness::Echo,
            () => Loudness::Warning,
        };
        let has_warned = loudness == Loudness::Warning;
        let known = self.0.iter_mut().find(|it| it.reporter == reporter && it.cause == cause);
        let is_new = known.map(|known| known.has_warned |= has_warned).is_none();
        if is_new {
            self.0.drain(..self.0.len().saturating_sub(FAILURES_MAX));
            self.0.push(Failure { reporter, cause, has_warned });
        }
        FailureReport { is_new, loudness }
    }

    /// Forgets the failures of `reporter`, so that its next failure is logged again.
    ///
    /// A new stream also clears the failures of the lanes and the calls, because they dial only when they have work.
    pub(super) fn forget(&mut self, reporter: Reporter) {
        let ends_others = matches!(reporter, Reporter::Stream(_));
        let is_other = |it: &Failure| matches!(it.reporter, Reporter::Lane(_) | Reporter::Calls);
        self.0.retain(|it| it.reporter != reporter && !(ends_others && is_other(it)));
    }
}

/// Returns whether a dial has failed as it does where no process listens.
///
/// The kernel may close the listener of a dying process last. It then accepts the connection and resets it. A proxy
/// without a backend does the same.
pub(super) fn is_refusal(error: &ConnectionError) -> bool {
    use ErrorKind::{BrokenPipe, ConnectionRefused, ConnectionReset, UnexpectedEof};
    match error {
        ConnectionError::Dial(cause) | ConnectionError::Io(cause) => {
            matches!(cause.kind(), ConnectionRefused | ConnectionReset | BrokenPipe | UnexpectedEof)
        }
        other => matches!(other, ConnectionError::HeadTruncated),
    }
}

/// Returns whether a peer causes this error while it starts.
pub(super) fn is_usual_at_start(error: &ConnectionError) -> bool {
    use ConnectionError::{Dial, DialTimeout, HeadTruncated, Io, Status, UnknownMember};
    match error {
        // A fault of TLS does not go away by itself.
        Dial(cause) | Io(cause) => {
            !matches!(cause.kind(), ErrorKind::InvalidData | ErrorKind::Unsupported)
        }
        // etcd listens before it answers, and answers before it has applied the addition of this member.
        DialTimeout(_) | HeadTruncated | Status(503, _) | UnknownMember => true,
        _ => false,
    }
}
