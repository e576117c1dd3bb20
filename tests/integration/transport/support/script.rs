//! A socket that follows a script, call by call, and records what was written.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// How the socket responds to a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// Accepts all bytes.
    AcceptAll,
    /// Accepts up to this many bytes.
    Accept(usize),
    /// Accepts all but this many bytes, and at least one.
    AcceptAllBut(usize),
    /// Block until [`Script::release`].
    Block,
    /// Block once. The next write takes the next step.
    BlockOnce,
    /// Returns an error.
    Fail(io::ErrorKind),
}

/// An expected write, and the response to it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Step {
    /// The expected kind of write: any, plain, or vectored with this many slices.
    slices: Option<Option<usize>>,
    action: Action,
}

/// Expects a plain write.
pub(crate) fn plain(action: Action) -> Step {
    Step { slices: Some(None), action }
}

/// Expects a vectored write of this many slices.
pub(crate) fn vectored(slices: usize, action: Action) -> Step {
    Step { slices: Some(Some(slices)), action }
}

/// Expects a write of either kind.
pub(crate) fn any(action: Action) -> Step {
    Step { slices: None, action }
}

/// A write of which the socket accepted a part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Call {
    /// The number of slices of a vectored write.
    pub(crate) slices: Option<usize>,
    pub(crate) offered: usize,
    pub(crate) taken: usize,
}

#[derive(Debug, Default)]
struct State {
    input: VecDeque<u8>,
    /// What a read returns after the input: the end, or an error. With `None` it waits.
    input_end: Option<Result<(), io::ErrorKind>>,
    reader: Option<Waker>,
    writer: Option<Waker>,
    is_vectored: bool,
    head: Vec<u8>,
    steps: VecDeque<Step>,
    /// The response to writes after the last step. `None` fails the test.
    default_action: Option<Action>,
    calls: Vec<Call>,
    flushes: usize,
    written: Vec<u8>,
    failures: Vec<String>,
    is_dropped: bool,
}

/// Controls the socket from the test.
pub(crate) struct Script(Arc<Mutex<State>>);

pub(crate) struct ScriptedSocket(Arc<Mutex<State>>);

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Script {
    /// Makes a socket that delivers `request` and then expects the writes in `steps`. Any other write
    /// fails the test, except that of the response head.
    pub(crate) fn of(request: &str, steps: impl IntoIterator<Item = Step>) -> Self {
        Self(Arc::new(Mutex::new(State {
            input: request.bytes().collect(),
            is_vectored: true,
            steps: steps.into_iter().collect(),
            ..State::default()
        })))
    }

    /// Makes the socket report that it does not support vectored writes.
    pub(crate) fn not_vectored(self) -> Self {
        lock(&self.0).is_vectored = false;
        self
    }

    /// Sets the response to writes after the last step.
    pub(crate) fn then_always(self, action: Action) -> Self {
        self.now_always(action);
        self
    }

    /// Changes the response to writes after the last step.
    pub(crate) fn now_always(&self, action: Action) {
        lock(&self.0).default_action = Some(action);
        self.wake();
    }

    /// Appends a step.
    pub(crate) fn push(&self, step: Step) {
        lock(&self.0).steps.push_back(step);
        self.wake();
    }

    /// Ends the current [`Action::Block`], and lets all tasks run until they wait.
    pub(crate) async fn release(&self) {
        let step = lock(&self.0).steps.pop_front();
        assert!(step.is_some_and(|step| step.action == Action::Block), "not blocked: {step:?}");
        self.wake();
        super::settle().await;
    }

    /// Delivers more bytes to the member.
    pub(crate) fn receive(&self, bytes: &[u8]) {
        lock(&self.0).input.extend(bytes);
        self.wake();
    }

    /// Ends the member's read side, with or without an error.
    pub(crate) fn end_input(&self, end: Result<(), io::ErrorKind>) {
        lock(&self.0).input_end = Some(end);
        self.wake();
    }

    fn wake(&self) {
        let mut state = lock(&self.0);
        let wakers = [state.reader.take(), state.writer.take()];
        drop(state);
        wakers.into_iter().flatten().for_each(Waker::wake);
    }

    pub(crate) fn socket(&self) -> Box<ScriptedSocket> {
        Box::new(ScriptedSocket(self.0.clone()))
    }

    /// Returns the head of the response.
    pub(crate) fn head(&self) -> String {
        String::from_utf8(lock(&self.0).head.clone()).unwrap()
    }

    /// Takes what was written after the head since the last call.
    pub(crate) fn written(&self) -> Vec<u8> {
        self.check();
        std::mem::take(&mut lock(&self.0).written)
    }

    /// Takes the successful writes since the last call.
    pub(crate) fn calls(&self) -> Vec<Call> {
        self.check();
        std::mem::take(&mut lock(&self.0).calls)
    }

    /// Takes the number of flushes since the last call.
    pub(crate) fn flushes(&self) -> usize {
        std::mem::take(&mut lock(&self.0).flushes)
    }

    pub(crate) fn is_dropped(&self) -> bool {
        lock(&self.0).is_dropped
    }

    /// Panics if a write did not follow the script.
    pub(crate) fn check(&self) {
        let failures = lock(&self.0).failures.clone();
        assert!(failures.is_empty(), "{failures:?}");
    }

    /// Panics also if a step is left, or if the test has not taken everything that was written.
    pub(crate) fn finish(&self) {
        self.check();
        let state = lock(&self.0);
        assert!(state.steps.is_empty(), "missing writes: {:?}", state.steps);
        assert!(state.written.is_empty(), "unexpected bytes: {}", state.written.escape_ascii());
    }
}

impl State {
    fn write(
        &mut self,
        slices: &[&[u8]],
        is_vectored: bool,
        waker: &Waker,
    ) -> Poll<io::Result<usize>> {
        if !self.head.ends_with(b"\r\n\r\n") {
            let head = slices.concat();
            self.head.extend_from_slice(&head);
            if !self.head.ends_with(b"\r\n\r\n") {
                self.failures.push(format!("incomplete head: {}", head.escape_ascii()));
            }
            return Poll::Ready(Ok(head.len()));
        }
        let count = is_vectored.then_some(slices.len());
        let offered: usize = slices.iter().map(|slice| slice.len()).sum();
        if is_vectored && !self.is_vectored {
            self.failures.push("vectored write to a socket without support for it".to_owned());
        }
        if slices.iter().any(|slice| slice.is_empty()) {
            self.failures.push(format!("an empty slice among {}", slices.len()));
        }
        let step = self.steps.front().copied().or_else(|| self.default_action.map(any));
        let Some(Step { slices: expected, action }) = step else {
            self.failures.push(format!("unexpected: {count:?} slices, {offered} bytes"));
            return Poll::Ready(Err(io::ErrorKind::Other.into()));
        };
        if action != Action::Block {
            self.steps.pop_front();
        }
        if matches!(action, Action::Block | Action::BlockOnce) {
            self.writer = Some(waker.clone());
            return Poll::Pending;
        }
        if expected.is_some_and(|expected| expected != count) {
            self.failures.push(format!("{count:?} slices, not {expected:?}"));
        }
        let taken = match action {
            Action::AcceptAll => offered,
            Action::Accept(bytes) => offered.min(bytes),
            Action::AcceptAllBut(bytes) => offered.saturating_sub(bytes).max(1),
            Action::Fail(kind) => return Poll::Ready(Err(kind.into())),
            Action::Block | Action::BlockOnce => return Poll::Pending,
        };
        let mut left = taken;
        for slice in slices {
            let len = left.min(slice.len());
            self.written.extend_from_slice(&slice[..len]);
            left -= len;
        }
        self.calls.push(Call { slices: count, offered, taken });
        Poll::Ready(Ok(taken))
    }
}

impl AsyncWrite for ScriptedSocket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        lock(&self.0).write(&[bytes], false, cx.waker())
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let slices: Vec<&[u8]> = slices.iter().map(|slice| &**slice).collect();
        lock(&self.0).write(&slices, true, cx.waker())
    }

    fn is_write_vectored(&self) -> bool {
        lock(&self.0).is_vectored
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        lock(&self.0).flushes += 1;
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for ScriptedSocket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        room: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut state = lock(&self.0);
        if state.input.is_empty() {
            if let Some(end) = state.input_end {
                return Poll::Ready(end.map_err(Into::into));
            }
            state.reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let len = room.remaining().min(state.input.len());
        let bytes: Vec<u8> = state.input.drain(..len).collect();
        room.put_slice(&bytes);
        Poll::Ready(Ok(()))
    }
}

impl Drop for ScriptedSocket {
    fn drop(&mut self) {
        lock(&self.0).is_dropped = true;
    }
}
