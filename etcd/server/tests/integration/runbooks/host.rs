//! A host with a file of settings, a shell, and a stand-in for systemd.

use raftwire_memberkit::until;
use raftwire_testkit::port::ReservedPort;
use raftwire_testkit::process;
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use tempfile::TempDir;

const WHY: &str = "set RAFTWIRE_ETCD_TOOLS to a folder with etcd, etcdctl and etcdutl of 3.7";
/// Passes each call of `systemctl` to the test, over the socket that is the standard input.
const SYSTEMCTL: &str = r#"systemctl() { echo "$*" >&0; read -r; }"#;

pub(super) struct Host {
    pub(super) name: &'static str,
    pub(super) peer_url: String,
    root: TempDir,
    /// The process of the unit that runs.
    unit: Option<Child>,
    _ports: [ReservedPort; 2],
}

impl Host {
    pub(super) fn new(name: &'static str, scheme: &str) -> Self {
        let ports = [ReservedPort::new(), ReservedPort::new()];
        let [peer_url, client] = ports.each_ref().map(|it| format!("{scheme}://{}", it.address()));
        let host =
            Self { name, peer_url, root: TempDir::new().unwrap(), unit: None, _ports: ports };
        host.set("ETCD_NAME", name);
        host.set("ETCD_DATA_DIR", host.path("data").display());
        host.set("ETCD_LISTEN_PEER_URLS", &host.peer_url);
        host.set("ETCD_INITIAL_ADVERTISE_PEER_URLS", &host.peer_url);
        host.set("ETCD_LISTEN_CLIENT_URLS", &client);
        host.set("ETCD_ADVERTISE_CLIENT_URLS", &client);
        host
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn append(&self, name: &str) -> File {
        File::options().create(true).append(true).open(self.path(name)).unwrap()
    }

    /// Sets a variable for the member, and for the operator's shell.
    pub(super) fn set(&self, name: &str, value: impl std::fmt::Display) {
        writeln!(self.append("settings"), "{name}={value}").unwrap();
    }

    pub(super) fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap_or_default()
    }

    /// Returns a command that runs `script` after the first block of the page.
    fn shell(&self, script: &str) -> Command {
        let ours = Path::new(env!("CARGO_BIN_EXE_raftwire-etcd")).parent().unwrap().display();
        let tools = std::env::var("RAFTWIRE_ETCD_TOOLS").expect(WHY);
        let mut shell = process::command("bash");
        shell.env_clear().current_dir(&self.root).env("SETTINGS", self.path("settings"));
        shell.env("PATH", format!("{ours}:{tools}:{}", std::env::var("PATH").unwrap()));
        let [begin] = super::blocks("Before you begin");
        // No loop of the page may outlive a test that has failed.
        let sleep = r#"sleep() { ((SECONDS < 120)) || exit 1; command sleep 0.2; }"#;
        // With a socket as its input, bash would read the file .bashrc.
        shell.args(["--norc", "-ec"]).arg([SYSTEMCTL, sleep, begin, script].join("\n"));
        shell
    }

    /// Runs commands as the operator. Returns their output, or their errors.
    pub(super) fn try_run(&mut self, script: &str) -> Result<String, String> {
        let (mut calls, input) = UnixStream::pair().unwrap();
        let [out, errors] = ["out", "errors"].map(|name| File::create(self.path(name)).unwrap());
        let mut child = self
            .shell(script)
            .stdin(OwnedFd::from(input))
            .stdout(out)
            .stderr(errors)
            .spawn()
            .unwrap();
        for call in BufReader::new(calls.try_clone().unwrap()).lines() {
            self.systemctl(&call.unwrap());
            calls.write_all(b"\n").unwrap();
        }
        let has_passed = child.wait().unwrap().success();
        let [out, errors] = ["out", "errors"].map(|it| fs::read_to_string(self.path(it)).unwrap());
        if has_passed { Ok(out) } else { Err(out + &errors) }
    }

    #[track_caller]
    pub(super) fn run(&mut self, script: &str) -> String {
        match self.try_run(script) {
            Ok(output) => output,
            Err(errors) => panic!("on {}:\n{script}\n{errors}\n{}", self.name, self.log()),
        }
    }

    /// Runs commands until they succeed. An election may fail any request.
    #[track_caller]
    pub(super) fn retry(&mut self, script: &str) -> String {
        until(script, || self.try_run(script).ok())
    }

    pub(super) fn systemctl(&mut self, call: &str) {
        match call.split(' ').collect::<Vec<_>>()[..] {
            ["stop", _] | ["disable", "--now", _] => self.stop(Signal::TERM),
            ["start", "--no-block", unit] => self.unit = Some(self.spawn(&mut self.unit(unit))),
            ["start", unit] | ["enable", "--now", unit] => self.start(unit),
            ["restart", unit] => {
                self.stop(Signal::TERM);
                self.start(unit);
            }
            _ => panic!("unknown: systemctl {call}"),
        }
    }

    fn unit(&self, name: &str) -> Command {
        assert!(self.unit.is_none(), "a unit runs already");
        self.shell(&format!("exec {name}"))
    }

    fn spawn(&self, unit: &mut Command) -> Child {
        unit.stdout(self.append("log")).stderr(self.append("log")).spawn().unwrap()
    }

    /// Starts a unit of `Type=notify`.
    fn start(&mut self, name: &str) {
        let path = self.path("notify");
        let socket = UnixDatagram::bind(&path).unwrap();
        socket.set_nonblocking(true).unwrap();
        self.unit = Some(self.spawn(self.unit(name).env("NOTIFY_SOCKET", &path)));
        until("the unit is ready", || {
            assert!(!self.has_ended(), "{}", self.log());
            let mut text = [0; 64];
            socket.recv(&mut text).ok().filter(|_| text.starts_with(b"READY=1"))
        });
        fs::remove_file(path).unwrap();
    }

    pub(super) fn has_ended(&mut self) -> bool {
        self.unit.as_mut().is_none_or(|unit| unit.try_wait().unwrap().is_some())
    }

    pub(super) fn stop(&mut self, signal: Signal) {
        // After the end of the process, its id may belong to another one.
        let has_ended = self.has_ended();
        if let Some(mut unit) = self.unit.take().filter(|_| !has_ended) {
            kill_process(Pid::from_child(&unit), signal).unwrap();
            unit.wait().unwrap();
        }
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        self.stop(Signal::KILL);
    }
}
