//! The process of one member: the program `raftwire-etcd`, and a client of its API.
//!
//! Dropping it kills the process.

use super::until;
use prost::Message;
use raftwire::transport::Driver;
use raftwire_memberkit::client::Client;
use raftwire_testkit::process;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use serde_json::Value;
use std::fs::File;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, ExitStatus, Stdio};
use std::sync::{LazyLock, Mutex, OnceLock};
use std::time::Duration;
use tokio::time::timeout;

/// The thread of all clients.
static CLIENTS: LazyLock<Driver> = LazyLock::new(|| Driver::start().unwrap());

/// Runs a client.
pub(crate) fn wait<T>(client: impl Future<Output = T>) -> T {
    CLIENTS.handle().block_on(client)
}

/// Returns the whole response to a GET.
pub(crate) fn http_get(address: &str, path: &str) -> String {
    let (mut socket, mut response) = (TcpStream::connect(address).unwrap(), String::new());
    write!(socket, "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").unwrap();
    socket.read_to_string(&mut response).unwrap();
    response
}

/// Why there is no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// The request has no effect.
    Dropped,
    /// The request may take effect or not.
    Unknown,
}

pub(crate) struct Process {
    child: Mutex<Child>,
    log: PathBuf,
    /// The length of the log before the start.
    log_begin: usize,
    /// The address for its peers.
    pub(crate) address: SocketAddr,
    client: OnceLock<Client>,
}

impl Process {
    /// Starts a member and waits until it accepts peers. Appends its log to a file. The error has
    /// the last line of the log.
    pub(crate) fn start(flags: &[String], log: &Path) -> Result<Self, String> {
        let file = File::options().create(true).append(true).open(log).unwrap();
        let log_begin = file.metadata().unwrap().len().try_into().unwrap();
        let child = process::command(env!("CARGO_BIN_EXE_raftwire-etcd"))
            .arg("--listen-client-urls=http://127.0.0.1:0")
            .args(flags)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(file)
            .spawn()
            .unwrap();
        let mut process = Self {
            child: Mutex::new(child),
            log: log.to_owned(),
            log_begin,
            address: "0.0.0.0:0".parse().unwrap(),
            client: OnceLock::new(),
        };
        process.address = until("a member accepts peers", || {
            // Read the exit status before the log. A member may log its address and exit right after that.
            let status = process.child.lock().unwrap().try_wait().unwrap();
            if let Some(address) = process.logged("accepting members") {
                return Some(Ok(address.parse().unwrap()));
            }
            let status = status?;
            let log = std::fs::read_to_string(log).unwrap();
            Some(Err(format!("{status}: {}", log.lines().last().unwrap_or_default())))
        })?;
        Ok(process)
    }

    /// Returns the address in a log line, once there is one with this message.
    fn logged(&self, message: &str) -> Option<String> {
        let log = std::fs::read(&self.log).unwrap();
        let log = String::from_utf8_lossy(&log[self.log_begin..]);
        let line = log.lines().find(|line| line.contains(message))?;
        // The last line may be incomplete.
        let line: Value = serde_json::from_str(line).ok()?;
        Some(line["address"].as_str().unwrap().to_owned())
    }

    /// Returns a client, if the member serves clients already.
    pub(crate) fn client(&self) -> Option<Client> {
        if self.client.get().is_none() {
            let _ = self.client.set(self.new_client()?);
        }
        self.client.get().cloned()
    }

    /// Returns a client with a connection of its own.
    pub(crate) fn new_client(&self) -> Option<Client> {
        let _entered = CLIENTS.handle().enter();
        Some(Client::new(&self.client_address()?))
    }

    /// Returns where the member serves clients, once it does.
    pub(crate) fn client_address(&self) -> Option<String> {
        self.logged("serving client traffic")
    }

    /// Returns the whole response to a GET on the port for clients.
    pub(crate) fn http_get(&self, path: &str) -> String {
        http_get(&until("the member serves clients", || self.client_address()), path)
    }

    /// Returns how much memory the process uses, without the files that it has mapped.
    #[cfg(target_os = "linux")]
    pub(crate) fn anonymous_bytes(&self) -> usize {
        let id = self.child.lock().unwrap().id();
        let status = std::fs::read_to_string(format!("/proc/{id}/status")).unwrap();
        let kib = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
        kib.trim().trim_end_matches(" kB").parse::<usize>().unwrap() << 10
    }

    /// Sends a request. Returns `None` if the member does not serve clients yet.
    pub(crate) fn ask<Q: Message + 'static, A: Message + Default + 'static>(
        &self,
        path: &'static str,
        request: Q,
        time_max: Duration,
    ) -> Option<Result<A, Failure>> {
        let client = self.client()?;
        let answer = async { timeout(time_max, client.call(path, request)).await };
        Some(match wait(answer) {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(status)) => match status.message() {
                "etcdserver: no leader" | "etcdserver: too many requests" => Err(Failure::Dropped),
                _ => Err(Failure::Unknown),
            },
            Err(_) => Err(Failure::Unknown),
        })
    }

    /// Kills the process with SIGKILL.
    pub(crate) fn kill(&self) {
        let mut child = self.child.lock().unwrap();
        // The process may have ended already.
        let _ = child.kill();
        child.wait().unwrap();
    }

    /// Pauses the process until `resume`.
    pub(crate) fn pause(&self) {
        self.signal(Signal::STOP);
    }

    pub(crate) fn resume(&self) {
        self.signal(Signal::CONT);
    }

    /// Stops the member with SIGTERM.
    pub(crate) fn stop(&self) -> ExitStatus {
        self.signal(Signal::TERM);
        until("a member ends", || self.child.lock().unwrap().try_wait().unwrap())
    }

    fn signal(&self, signal: Signal) {
        let mut child = self.child.lock().unwrap();
        // After the end of the process, its id may belong to another one.
        if child.try_wait().unwrap().is_none() {
            send_signal(&child, signal);
        }
    }
}

/// Sends a signal. After SIGSTOP it waits until all threads have stopped, because some may run on for a while.
pub(crate) fn send_signal(child: &Child, signal: Signal) {
    let pid = Pid::from_child(child);
    kill_process(pid, signal).unwrap();
    if signal == Signal::STOP {
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        rustix::io::retry_on_intr(|| waitid(WaitId::Pid(pid), options)).unwrap();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}
