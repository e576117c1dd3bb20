//! The process of a member.
//!
//! A thread copies its log to a file. The process has its own process group, so ctrl-c only reaches this command. See
//! [`crate::member`] for how the member stops.

use super::log_file::LogFile;
use super::screen::Screen;
use crate::member::COMMAND;
use std::io::{self, BufRead, BufReader, Read};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, ChildStderr, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use tokio::sync::watch;

/// The message of the log line that a member writes when clients can connect.
const READY: &str = r#""msg":"serving client traffic""#;
/// A longer log line is read in parts.
const LINE_BYTES_MAX: u64 = 64 << 10;

/// A member's process.
pub(super) struct Member {
    number: u64,
    pub(super) pid: u32,
    child: Mutex<Child>,
    /// `None` once the process was told to end.
    stdin: Mutex<Option<ChildStdin>>,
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
        let mut child = Command::new(std::env::current_exe()?)
            .arg(COMMAND)
            .args(flags)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .process_group(0)
            .spawn()?;
        let (progresses, progress) = watch::channel(Progress::Starting);
        let (pid, stdin, stderr) = (child.id(), child.stdin.take(), child.stderr.take());
        let (child, stdin) = (Mutex::new(child), Mutex::new(stdin));
        let member = Arc::new(Self { number, pid, child, stdin, progress });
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
        drop(lock(&self.stdin).take());
    }

    /// Kills the process.
    pub(super) fn kill(&self) {
        self.close();
        // An error means that it has already ended.
        let _ = lock(&self.child).kill();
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
            if text.contains(READY) {
                let Self { number, pid, .. } = self;
                screen.say(format_args!("member {number} serves clients, process {pid}"));
                let _ = progress.send(Progress::Ready);
            }
            std::mem::swap(&mut line, &mut last_line);
            line.clear();
        }
        let status = lock(&self.child).wait();
        // Print the report while `progress` is locked. A script may type `start` as soon as it reads
        // the report, and the member must count as ended by then.
        progress.send_modify(|progress| {
            *progress = Progress::Ended;
            if lock(&self.stdin).is_some() {
                // A member that exits by itself has logged the reason.
                if status.as_ref().is_ok_and(|status| status.code().is_some_and(|code| code != 0)) {
                    let (path, text) = (file.path().display(), String::from_utf8_lossy(&last_line));
                    screen.complain(format_args!("{path} ends with: {}", text.trim_end()));
                }
                self.report_death(status.ok(), screen);
            }
        });
    }

    /// Prints that the process ended unexpectedly.
    fn report_death(&self, status: Option<ExitStatus>, screen: &Screen) {
        let (number, status) = (self.number, status.unwrap_or_default());
        screen.say(format_args!("member {number} died ({status}); start {number} starts it again"));
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
