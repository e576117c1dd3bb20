//! One end of a connection.
//!
//! Each end is a process, so that its consumption can be measured.

use std::process::ExitCode;
use std::sync::Arc;

use clap::ValueEnum;

use super::bare::Bare;
use super::ours::Ours;
use super::plain::Plain;
use super::protocol::{AnswerEvery, Connect, Run, Start, Usage};
use super::stub::Stub;
use super::tonic::Tonic;
use super::transport::Transport;
use crate::bench::process::{Request, Url, serve, write};

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[arg(long, value_enum)]
    transport: Which,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Which {
    Raftwire,
    RaftwireWithoutParts,
    Plain,
    Tonic,
    Bare,
}

/// Answers requests until there are no more.
pub(crate) fn run(args: &Args) -> ExitCode {
    match args.transport {
        Which::Raftwire => drive(Ours::start),
        Which::RaftwireWithoutParts => drive::<Ours>(|start, stub| {
            Ours::start_with(start, stub, |it| it.snapshot_limits.set_sends_parts(false))
        }),
        Which::Plain => drive(Plain::start),
        Which::Tonic => drive(Tonic::start),
        Which::Bare => drive(Bare::start),
    }
}

type Starter<T> =
    fn(Start<'_>, &Arc<Stub<<T as Transport>::Message>>) -> Result<(T, String), String>;

fn drive<T: Transport>(start: Starter<T>) -> ExitCode {
    let mut end = End { stub: Arc::new(Stub::new()), start, transport: None };
    serve(|request, reply| end.answer(request, reply))
}

struct End<T: Transport> {
    stub: Arc<Stub<T::Message>>,
    start: Starter<T>,
    transport: Option<T>,
}

impl<T: Transport> End<T> {
    fn answer(&mut self, request: Request<'_>, reply: &mut Vec<u8>) -> Result<(), String> {
        let stub = &self.stub;
        match (request.op, &mut self.transport) {
            ("stop", _) => Ok(()),
            ("start", None) => {
                let (transport, url) = (self.start)(request.body()?, stub)?;
                self.transport = Some(transport);
                write(reply, Url { url })
            }
            (_, None) => Err("not started".to_owned()),
            ("connect", Some(transport)) => {
                let connect: Connect = request.body()?;
                if !connect.by_requests {
                    return transport.connect(&connect.url);
                }
                stub.accept_any_order();
                transport.connect_by_requests(&connect.url)
            }
            ("snapshot", Some(transport)) => transport.send_snapshot(request.body()?),
            ("answer", _) => {
                stub.answer_every(request.body::<AnswerEvery>()?.every);
                Ok(())
            }
            ("run", Some(transport)) => {
                let run: Run = request.body()?;
                if run.entries == 0 || run.window == 0 {
                    return Err("entries and window must be at least 1".to_owned());
                }
                stub.prepare(run);
                transport.begin();
                write(reply, stub.wait()?)
            }
            ("usage", Some(transport)) => {
                let received = stub.received()?;
                let usage = Usage {
                    consumed: request.consumed,
                    received: received.messages,
                    dropped: transport.dropped(),
                    received_payload_bytes: received.payload_bytes,
                };
                write(reply, usage)
            }
            _ => request.unknown(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::process::reply_to;

    #[test]
    fn refuses_requests_before_it_is_started() {
        let mut end = End { stub: Arc::new(Stub::new()), start: Plain::start, transport: None };
        let mut reply = Vec::new();
        for line in [r#"{"op":"usage"}"#, r#"{"op":"dance"}"#, "x"] {
            assert!(!reply_to(line, &mut |request, reply| end.answer(request, reply), &mut reply));
            assert!(reply.starts_with(br#"{"error":"#), "{line}");
        }
    }
}
