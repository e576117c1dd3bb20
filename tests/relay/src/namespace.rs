//! A network namespace for a member.
//!
//! It has a veth pair for clients, and a TUN device for the other members. The caller copies the packets between the TUN
//! devices, because many kernels lack netem.

use rustix::ioctl::{Opcode, Updater, ioctl, opcode};
use std::fs::File;
use std::io::{self, Read};
use std::net::Ipv4Addr;
use std::process::{Child, Command, Stdio};

/// The namespace of one member.
#[derive(Debug)]
pub struct Namespace {
    /// The IP address for the other members.
    pub peer_host: Ipv4Addr,
    /// The IP address for clients in the caller's namespace.
    pub client_host: Ipv4Addr,
    /// This process keeps the namespace alive. It ends when its input is closed, so it cannot outlive the caller.
    holder: Child,
}

impl Namespace {
    /// Creates the namespace of member 0, 1, and so on. Returns its TUN device too.
    ///
    /// This adds devices to the caller's network, which must therefore be a private one.
    pub fn new(member: usize, packet_bytes_max: usize) -> io::Result<(Self, File)> {
        let number = u8::try_from(member + 1).map_err(io::Error::other)?;
        let (peer_host, client_host) =
            (Ipv4Addr::new(10, 0, 0, number), Ipv4Addr::new(10, 1, number, 2));
        let (mut output, holders_output) = io::pipe()?;
        let holder = Command::new("unshare")
            .args(["--net", "sh", "-c", "echo && exec cat"])
            .stdin(Stdio::piped())
            .stdout(holders_output)
            .spawn()?;
        let namespace = Self { peer_host, client_host, holder };
        output.read_exact(&mut [0]).map_err(|_| io::Error::other("cannot create a namespace"))?;
        let (device, id) = (open_tun("peers")?, namespace.holder.id());
        let script = format!(
            "ip link set lo up
            ip link set peers netns {id}
            ip link add name member{number} type veth peer name clients netns {id}
            ip address add 10.1.{number}.1/24 dev member{number}
            ip link set member{number} up
            inside() {{ nsenter --net --target={id} ip \"$@\"; }}
            inside address add {client_host}/24 dev clients
            inside address add {peer_host}/24 dev peers
            inside link set peers txqueuelen 10000 mtu {packet_bytes_max}
            for device in lo clients peers; do inside link set $device up; done"
        );
        if !Command::new("sh").args(["-ec", &script]).status()?.success() {
            return Err(io::Error::other("a namespace needs ip, nsenter, and a kernel with veth"));
        }
        Ok((namespace, device))
    }

    /// Returns the words that run a command in this namespace.
    pub fn wrapper(&self) -> [String; 3] {
        ["nsenter".into(), "--net".into(), format!("--target={}", self.holder.id())]
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        // `wait` closes the holder's input first.
        let _ = self.holder.wait();
    }
}

/// Returns the member that a packet is for, and its TCP segment. Only TCP over IPv4 has them.
pub fn destination(packet: &[u8]) -> Option<(usize, &[u8])> {
    // The kernel sends no IP options.
    if packet.len() < 40 || (packet[0], packet[9]) != (0x45, 6) {
        return None;
    }
    Some((usize::from(packet[19]).checked_sub(1)?, &packet[20..]))
}

/// Creates a device that reads and writes bare IP packets.
#[allow(unsafe_code, reason = "only an ioctl creates the device")]
fn open_tun(name: &str) -> io::Result<File> {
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
    let device =
        device.map_err(|it| io::Error::other(format!("cannot open /dev/net/tun: {it}")))?;
    let mut request = Request { name: [0; 16], flags: IFF_TUN_NO_PI, rest: [0; 22] };
    request.name[..name.len()].copy_from_slice(name.as_bytes());
    // SAFETY: `TUNSETIFF` reads and writes a `struct ifreq`, and `Request` has its layout.
    let update = unsafe { Updater::<TUNSETIFF, _>::new(&mut request) };
    // SAFETY: the file is the TUN driver, which gives the opcode this meaning.
    unsafe { ioctl(&device, update) }?;
    Ok(device)
}
