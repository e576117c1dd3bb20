//! Network namespaces for the members, and a switch between them that delays and drops packets.

use raftwire_memberkit::Site;
use raftwire_relay::namespace::{Namespace, destination};
use raftwire_testkit::process;
use std::collections::HashSet;
use std::io::{Read, Write};
use std::process::Stdio;
use std::sync::{Arc, Mutex, mpsc};
use std::time::{Duration, Instant};
use std::{env, thread};

/// How long a packet takes in each direction.
const DELAY: Duration = Duration::from_millis(20);
const PACKET_BYTES_MAX: usize = 1500;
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
    /// Returns the receiver of a packet, unless it is lost.
    fn route(&mut self, from: usize, packet: &[u8]) -> Option<usize> {
        let (to, tcp) = destination(packet)?;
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
    namespaces: Vec<Namespace>,
}

impl Network {
    /// Creates namespaces for the members 0, 1, and so on. Call it once, in a private network.
    #[allow(clippy::disallowed_methods, reason = "the switch needs threads and the clock")]
    pub(super) fn new(members: usize) -> Self {
        assert!(env::var_os(IS_INSIDE).is_some(), "the network of the machine must stay as it is");
        let (namespaces, devices): (Vec<_>, Vec<_>) =
            (0..members).map(|at| Namespace::new(at, PACKET_BYTES_MAX).unwrap()).unzip();
        let (rules, devices) = (Arc::<Mutex<Rules>>::default(), Arc::new(devices));
        let (sender, in_flight) = mpsc::sync_channel(1 << 14);
        for from in 0..members {
            let (rules, devices, sender) = (rules.clone(), devices.clone(), sender.clone());
            thread::spawn(move || {
                let mut buffer = [0; PACKET_BYTES_MAX];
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
        Self { rules, namespaces }
    }

    pub(super) fn site(&self, member: usize) -> Site {
        let namespace = &self.namespaces[member];
        let mut site = Site::new(&format!("m{}", member + 1));
        site.peer_address = format!("{}:2380", namespace.peer_host);
        site.client_address = format!("{}:2379", namespace.client_host);
        site.wrapper = namespace.wrapper().into_iter().map(Into::into).collect();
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
