//! Which names count for the address of a peer. The test has its own network, hosts file and name server.

use raftwire::tls::Tls;
use raftwire_testkit::authority::Authority;
use raftwire_testkit::process;
use std::{env, fs, thread};
use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
use tokio::net::{TcpListener, UdpSocket};

const IS_INSIDE: &str = "RAFTWIRE_TEST_HAS_OWN_NAMES";

/// The files that cover those of `/etc` in the namespace.
const FILES: [(&str, &str); 3] = [
    (
        "hosts",
        "127.0.0.1 a a.pods.test # a.comment.test\n127.0.0.1 a.again.test a!.odd.test\n::1 b.six.test\n\
         10.0.0.10 c c.late.test\n",
    ),
    ("nsswitch.conf", "hosts: files dns\n"),
    ("resolv.conf", "nameserver 127.0.0.1\noptions timeout:30\n"),
];

/// Runs the current test again, in new namespaces for mounts and for the network.
fn run_inside() {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in FILES {
        fs::write(folder.path().join(name), text).unwrap();
    }
    let script =
        r#"ip link set lo up; for it in *; do mount --bind "$it" "/etc/$it"; done; exec "$@""#;
    let mut command = process::command("unshare");
    command.args(["--map-root-user", "--mount", "--net", "sh", "-ec", script, "sh"]);
    command.arg(env::current_exe().unwrap()).arg(thread::current().name().unwrap());
    command.args(["--exact", "--include-ignored"]).env(IS_INSIDE, "1").current_dir(&folder);
    let output = command.output().expect("the test needs unshare");
    let text = [output.stdout, output.stderr].concat();
    let text = String::from_utf8_lossy(&text);
    assert!(output.status.success() && text.contains(" 1 passed;"), "{text}");
}

fn labels(name: &str) -> Vec<u8> {
    let label = |it: &str| [&[u8::try_from(it.len()).unwrap()], it.as_bytes()].concat();
    name.split('.').flat_map(label).chain([0]).collect()
}

/// Returns the answer of the name server, if it gives one.
fn answer(query: &[u8], is_udp: bool) -> Option<Vec<u8>> {
    let (head, question) = query.split_at(12);
    let asks = |name: &str, kind| question == [labels(name), vec![0, kind, 0, 1]].concat();
    let asks_name = |last: u8| asks(&format!("{last}.0.0.10.in-addr.arpa"), 12);
    let six = format!("a.1.{}d.f.ip6.arpa", "0.".repeat(28));
    let is_cut = asks_name(6) && is_udp;
    let records = if asks_name(7) {
        return None;
    } else if asks_name(5) || (asks_name(6) && !is_cut) || asks(&six, 12) {
        // Kubernetes has a name for each service that selects a pod.
        vec![labels("10-0-0-5.clients.test"), labels("etcd-0.pods.test")]
    } else if asks_name(9) {
        // The first label of the second name contains a dot.
        vec![labels("a.clients.test"), b"\x06a.pods\x04test\0".to_vec(), labels("a!.odd.test")]
    } else if asks("1.0.0.127.in-addr.arpa", 12) {
        vec![labels("a.dns.test")]
    } else if asks("forward.test", 1) {
        vec![vec![10, 0, 0, 7]]
    } else {
        Vec::new()
    };
    let count = u8::try_from(records.len()).unwrap();
    let flags = if is_cut { 0x83 } else { 0x81 };
    let mut answer = [&head[..2], &[flags, 0x80, 0, 1, 0, count, 0, 0, 0, 0], question].concat();
    for data in records {
        answer.extend([0xc0, 12].iter().chain(&question[question.len() - 4..]));
        answer.extend([0, 0, 0, 0, 0, u8::try_from(data.len()).unwrap()].into_iter().chain(data));
    }
    Some(answer)
}

async fn start_name_server() {
    let udp = UdpSocket::bind("127.0.0.1:53").await.unwrap();
    let tcp = TcpListener::bind("127.0.0.1:53").await.unwrap();
    tokio::spawn(async move {
        let mut query = [0; 512];
        while let Ok((length, from)) = udp.recv_from(&mut query).await {
            if let Some(answer) = answer(&query[..length], true) {
                udp.send_to(&answer, from).await.unwrap();
            }
        }
    });
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = tcp.accept().await {
            let mut query = vec![0; socket.read_u16().await.unwrap().into()];
            socket.read_exact(&mut query).await.unwrap();
            let answer = answer(&query, false).unwrap();
            socket.write_u16(answer.len().try_into().unwrap()).await.unwrap();
            socket.write_all(&answer).await.unwrap();
        }
    });
}

#[test]
#[ignore = "needs unshare, mount and ip"]
fn each_name_of_an_address_counts() {
    if env::var_os(IS_INSIDE).is_none() {
        return run_inside();
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(start_name_server());
    let authority = Authority::new();
    let member = authority.member();
    let mut wrong = Vec::new();
    let usual = [
        ("*.pods.test", "127.0.0.1", true),
        ("*.again.test", "127.0.0.1", true),
        ("*.comment.test", "127.0.0.1", false),
        ("*.six.test", "::1", true),
        ("*.pods.test", "::1", false),
        // As in Go, DNS is not asked about an address in the hosts file.
        ("*.dns.test", "127.0.0.1", false),
        ("*.clients.test", "10.0.0.5", true),
        ("*.pods.test", "10.0.0.5", true),
        ("etcd-0.pods.test", "10.0.0.5", true),
        ("*.other.test", "10.0.0.5", false),
        ("*.pods.test", "10.0.0.6", true),
        ("*.pods.test", "fd00::1a", true),
        ("*.pods.test", "10.0.0.8", false),
        // Go ignores a malformed name, but not the other names of the address.
        ("*.odd.test", "127.0.0.1", false),
        ("*.odd.test", "10.0.0.9", false),
        ("*.pods.test", "10.0.0.9", false),
        ("*.clients.test", "10.0.0.9", true),
        // The name server does not answer the reverse lookup.
        ("forward.test", "10.0.0.7", true),
        ("forward.test", "10.0.0.8", false),
    ];
    let others = [
        ("dns files", ("*.dns.test", "127.0.0.1", true)),
        ("dns files", ("*.pods.test", "127.0.0.1", false)),
        ("dns files", ("*.late.test", "10.0.0.10", true)),
        ("dns", ("*.late.test", "10.0.0.10", false)),
        ("files", ("*.late.test", "10.0.0.10", true)),
    ];
    let cases = usual.map(|it| ("files dns", it)).into_iter().chain(others);
    for (order, (name, from, is_accepted)) in cases {
        // This file of the current folder is mounted in `/etc`.
        fs::write("nsswitch.conf", format!("hosts: {order}\n")).unwrap();
        let peer = Tls::new(authority.issue("peer", &[name])).unwrap();
        let ((near, far), from) = (duplex(1 << 16), from.parse().ok());
        let ends =
            async { tokio::join!(member.accept(far, from), peer.connect(near, "127.0.0.1")) };
        match runtime.block_on(ends).0 {
            Ok(_) if is_accepted => {}
            Err(error) if !is_accepted && error.to_string().contains("and not for") => {}
            other => {
                wrong.push(format!("{name} from {from:?} with {order}: {:?}", other.map(drop)))
            }
        }
    }
    // One thread still waits for the name server.
    runtime.shutdown_background();
    assert!(wrong.is_empty(), "{wrong:#?}");
}
