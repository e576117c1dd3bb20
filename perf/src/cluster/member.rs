//! The process of a member.
//!
//! A thread copies its log to a file. Unlike a measured member, this one gets the user's `ETCD_` variables. If this command
//! is killed, the member stops cleanly, as [`crate::member::run`] explains.

use super::log_file::LogFile;
use super::screen::Screen;
use crate::member::COMMAND;
use raftwire_launcher::log::{SERVING, address_of};
use raftwire_launcher::process::Process;
use rustix::process::Signal;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;
use std::process::{ChildStderr, Command, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use tokio::sync::watch;

/// A longer log line is read in parts.
const LINE_BYTES_MAX: u64 = 64 << 10;

/// A member's process.
pub(super) struct Member {
    number: u64,
    pub(super) pid: u32,
    /// Its input is closed once it was told to end.
    process: Mutex<Process>,
    progress: watch::Receiver<Progress>,
}

/// The state of the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    Starting,
    Ready,
    Ended,
}

impl Member {
    /// Starts a member with flags of etcd.
    pub(super) fn start(
        number: u64,
        flags: &[String],
        log_path: &Path,
        screen: &Arc<Screen>,
    ) -> io::Result<Arc<Self>> {
        let file = LogFile::open(log_path)?;
        let mut command = Command::new(std::env::current_exe()?);
        let mut process = Process::start_member(command.arg(COMMAND).args(flags), Stdio::piped())?;
        let (progresses, progress) = watch::channel(Progress::Starting);
        let (pid, stderr) = (process.id(), process.child.stderr.take());
        let member = Arc::new(Self { number, pid, process: process.into(), progress });
        let (reader, screen) = (member.clone(), screen.clone());
        thread::Builder::new().spawn(move || reader.read(stderr, file, &progresses, &screen))?;
        Ok(member)
    }

    /// Waits until the member serves clients. Returns `false` if it ended before.
    pub(super) async fn is_ready(&self) -> bool {
        let mut progress = self.progress.clone();
        let begun = progress.wait_for(|progress| *progress != Progress::Starting).await;
        begun.is_ok_and(|progress| *progress == Progress::Ready)
    }

    /// Waits until the process has ended.
    pub(super) async fn ended(&self) {
        // An error means that the reader thread has ended, and with it the process.
        let _ = self.progress.clone().wait_for(|progress| *progress == Progress::Ended).await;
    }

    pub(super) fn is_running(&self) -> bool {
        *self.progress.borrow() != Progress::Ended
    }

    /// Stops the member by closing its input.
    pub(super) fn close(&self) {
        self.process().child.stdin = None;
    }

    /// Kills the process.
    pub(super) fn kill(&self) {
        self.close();
        self.process().signal(Signal::KILL);
    }

    /// Copies the log to its file until the process ends.
    fn read(
        &self,
        stderr: Option<ChildStderr>,
        mut file: LogFile,
        progress: &watch::Sender<Progress>,
        screen: &Screen,
    ) {
        let mut log = stderr.map(BufReader::new);
        let (mut line, mut last_line, mut has_complained) = (Vec::new(), Vec::new(), false);
        while let Some(log) = &mut log
            && log.take(LINE_BYTES_MAX).read_until(b'\n', &mut line).is_ok_and(|count| count > 0)
        {
            if let Err(error) = file.write(&line)
                && !std::mem::replace(&mut has_complained, true)
            {
                screen.complain(format_args!("cannot write {}: {error}", file.path().display()));
            }
            let text = String::from_utf8_lossy(&line);
            screen.log(self.number, text.trim_end());
            if address_of(SERVING, &text).is_some() {
                let Self { number, pid, .. } = self;
                screen.say(format_args!("member {number} serves clients, process {pid}"));
                let _ = progress.send(Progress::Ready);
            }
            std::mem::swap(&mut line, &mut last_line);
            line.clear();
        }
        // `wait` closes the member's input, so check the input first.
        let is_unexpected = self.process().child.stdin.is_some();
        let (number, status) = (self.number, self.process().wait().unwrap_or_default());
        // Print the report while `progress` is locked. A script may type `start` as soon as it reads
        // the report, and the member must count as ended by then.
        progress.send_modify(|progress| {
            *progress = Progress::Ended;
            if is_unexpected {
                // A member that exits by itself has logged the reason.
                if status.code().is_some_and(|code| code != 0) {
                    let (path, text) = (file.path().display(), String::from_utf8_lossy(&last_line));
                    screen.complain(format_args!("{path} ends with: {}", text.trim_end()));
                }
                screen.say(format_args!(
                    "member {number} died ({status}); start {number} starts it again"
                ));
            }
        });
    }

    fn process(&self) -> MutexGuard<'_, Process> {
        self.process.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
