//! Network namespaces for the members, and a switch between them that delays and drops packets.
//!
//! Each namespace has a veth pair for clients, and a TUN device for the other members. The test copies the packets
//! between the TUN devices, because many kernels lack netem.

use crate::support::Site;
use raftwire_testkit::process;
use rustix::ioctl::{Opcode, Updater, ioctl, opcode};
use std::collections::HashSet;
use std::fs::File;
use std::io::{Read, Write};
use std::process::{Child, Stdio};
use std::sync::{Arc, Mutex, mpsc};
use std::time::{Duration, Instant};
use std::{env, thread};

/// How long a packet takes in each direction.
const DELAY: Duration = Duration::from_millis(20);
const IS_INSIDE: &str = "RAFTWIRE_TEST_NAMESPACE";

/// Runs the body of the current test in a new process, with a network of its own.
pub(super) fn in_private_network(body: impl FnOnce()) {
    // The harness names each thread after its test.
    let test = thread::current();
    let name = test.name().unwrap();
    if env::var(IS_INSIDE).is_ok_and(|inside| inside == name) {
        return body();
    }
    let mut command = process::command("unshare");
    command.args(["--map-root-user", "--net"]).arg(env::current_exe().unwrap());
    command.args([name, "--exact", "--include-ignored", "--nocapture"]).env(IS_INSIDE, name);
    let output = command.stderr(Stdio::inherit()).output().expect("the test needs unshare");
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(stdout.contains("running 1 test"), "the test needs user and network namespaces");
    assert!(output.status.success() && stdout.contains(" 1 passed;"), "{stdout}");
}

/// The two ends of a TCP connection, in order. Each is a member and a port.
type Flow = [(usize, [u8; 2]); 2];

#[derive(Default)]
struct Rules {
    /// The senders and receivers between which all packets are lost.
    cuts: Vec<(usize, usize)>,
    /// The connections that have carried a renewal.
    renewing: HashSet<Flow>,
    /// The connections that lose all packets for ever.
    hanging: HashSet<Flow>,
}

impl Rules {
    /// Returns the receiver of a packet. Only TCP over IPv4 has one.
    fn route(&mut self, from: usize, packet: &[u8]) -> Option<usize> {
        // The kernel sends no IP options.
        if packet.len() < 40 || (packet[0], packet[9]) != (0x45, 6) {
            return None;
        }
        let (to, tcp) = (usize::from(packet[19]).checked_sub(1)?, &packet[20..]);
        let mut flow = [(from, [tcp[0], tcp[1]]), (to, [tcp[2], tcp[3]])];
        flow.sort_unstable();
        let (is_syn, payload) = (tcp[13] & 2 != 0, &tcp[usize::from(tcp[12] >> 4) * 4..]);
        if is_syn {
            // A new connection has the ports of an old one.
            self.renewing.remove(&flow);
            self.hanging.remove(&flow);
        } else if payload.starts_with(b"POST /leases ") || payload.starts_with(b"POST /raftwire/") {
            self.renewing.insert(flow);
        }
        (!self.cuts.contains(&(from, to)) && !self.hanging.contains(&flow)).then_some(to)
    }
}

pub(super) struct Network {
    rules: Arc<Mutex<Rules>>,
    /// Each of these processes keeps a namespace, until its input is closed.
    holders: Vec<Child>,
}

impl Network {
    /// Creates namespaces for the members 0, 1, and so on. Call it once, in a private network.
    #[allow(clippy::disallowed_methods, reason = "the switch needs threads and the clock")]
    pub(super) fn new(members: usize) -> Self {
        assert!(env::var_os(IS_INSIDE).is_some(), "the network of the machine must stay as it is");
        let (holders, devices): (Vec<_>, Vec<_>) = (1..=members).map(namespace).unzip();
        let (rules, devices) = (Arc::<Mutex<Rules>>::default(), Arc::new(devices));
        let (sender, in_flight) = mpsc::sync_channel(1 << 14);
        for from in 0..members {
            let (rules, devices, sender) = (rules.clone(), devices.clone(), sender.clone());
            thread::spawn(move || {
                let mut buffer = [0; 1500];
                while let Ok(bytes) = (&devices[from]).read(&mut buffer) {
                    let to = rules.lock().unwrap().route(from, &buffer[..bytes]);
                    if let Some(to) = to {
                        sender
                            .send((Instant::now() + DELAY, to, buffer[..bytes].to_vec()))
                            .unwrap();
                    }
                }
            });
        }
        thread::spawn(move || {
            for (due, to, packet) in in_flight {
                thread::sleep(due.saturating_duration_since(Instant::now()));
                // This fails when the namespace has ended.
                let _ = (&devices[to]).write(&packet);
            }
        });
        Self { rules, holders }
    }

    pub(super) fn site(&self, member: usize) -> Site {
        let target = format!("--target={}", self.holders[member].id());
        let mut site = Site::new(&format!("m{}", member + 1));
        site.peer_address = format!("10.0.0.{}:2380", member + 1);
        site.client_address = format!("10.1.{}.2:2379", member + 1);
        site.wrapper = vec!["nsenter".into(), "--net".into(), target.into()];
        site
    }

    /// Loses the packets from these senders to these receivers, and no others. The numbers are those of the cluster.
    pub(super) fn cut(&self, cuts: &[(u64, u64)]) {
        let at = |number| usize::try_from(number - 1).unwrap();
        self.rules.lock().unwrap().cuts =
            cuts.iter().map(|&(from, to)| (at(from), at(to))).collect();
    }

    /// Silences the connections that have carried renewals, as a firewall does that has forgotten them.
    pub(super) fn hang_renewals(&self) {
        let Rules { renewing, hanging, .. } = &mut *self.rules.lock().unwrap();
        assert!(!renewing.is_empty());
        hanging.extend(renewing.drain());
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        for holder in &mut self.holders {
            // This closes the input first.
            let _ = holder.wait();
        }
    }
}

/// Creates a namespace with the addresses of this number. Returns its holder and its TUN device.
fn namespace(number: usize) -> (Child, File) {
    let mut holder = process::command("unshare");
    holder.args(["--net", "sh", "-c", "echo && exec cat"]);
    let mut holder = holder.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    holder.stdout.as_mut().unwrap().read_exact(&mut [0]).expect("a namespace can be created");
    let (device, id) = (open_tun("peers"), holder.id());
    let script = format!(
        "ip link set lo up
        ip link set peers netns {id}
        ip link add name member{number} type veth peer name clients netns {id}
        ip address add 10.1.{number}.1/24 dev member{number}
        ip link set member{number} up
        inside() {{ nsenter --net --target={id} ip \"$@\"; }}
        inside address add 10.1.{number}.2/24 dev clients
        inside address add 10.0.0.{number}/24 dev peers
        inside link set peers txqueuelen 10000
        for device in lo clients peers; do inside link set $device up; done"
    );
    let status = process::command("sh").args(["-ec", &script]).status().unwrap();
    assert!(status.success(), "the test needs ip, nsenter, and a kernel with veth");
    (holder, device)
}

/// Creates a device that reads and writes bare IP packets.
fn open_tun(name: &str) -> File {
    const TUNSETIFF: Opcode = opcode::write::<i32>(b'T', 202);
    const IFF_TUN_NO_PI: u16 = 0x1001;
    /// The kernel's `struct ifreq`.
    #[repr(C, align(8))]
    struct Request {
        name: [u8; 16],
        flags: u16,
        rest: [u8; 22],
    }
    let device = File::options().read(true).write(true).open("/dev/net/tun");
    let device = device.expect("the test needs access to /dev/net/tun");
    let mut request = Request { name: [0; 16], flags: IFF_TUN_NO_PI, rest: [0; 22] };
    request.name[..name.len()].copy_from_slice(name.as_bytes());
    // SAFETY: `TUNSETIFF` reads and writes a `struct ifreq`, and `Request` has its layout.
    let update = unsafe { Updater::<TUNSETIFF, _>::new(&mut request) };
    // SAFETY: the file is the TUN driver, which gives the opcode this meaning.
    unsafe { ioctl(&device, update) }.unwrap();
    device
}
