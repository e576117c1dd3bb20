//! The bytes of the `msgapp` stream, recorded by `raftwire tap`.

use super::link::Link;
use super::member::{ETCDS, OURS};
use super::secure::Security;
use crate::support::tap::Tap;
use crate::support::{frames, inspect};
use raftwire::MemberId;
use raftwire::raftpb::Dialect;
use serde_json::Value;

/// Stops the tap. Returns the frames that `raftwire inspect` prints for the recorded `msgapp` stream, without link heartbeats.
///
/// A member that stops closes the streams that it reads. So the end of the recording may be missing.
fn msgapps(tap: Tap, reader: MemberId, writer: MemberId, dialect: &str) -> Vec<Value> {
    let (mut index, out, _) = tap.stop(0);
    index.retain(|line| {
        let request = line["request"].as_str().unwrap_or_default();
        // The remaining member dials again, and gets no response.
        let is_answered = line["to_client"]["bytes"].as_u64().is_some_and(|bytes| bytes > 0);
        request.starts_with("GET /raft/stream/msgapp/") && is_answered
    });
    assert_eq!(index.len(), 1, "{index:?}");
    let file = out.path().join(index[0]["to_client"]["file"].as_str().unwrap());
    let options = format!(
        "--strict --stream msgappv2 --local {reader} --remote {writer} --dialect {dialect}"
    );
    let frames = frames(&inspect(options.split(' ').chain(file.to_str()), b""));
    frames.into_iter().filter(|frame| frame["kind"] != "linkHeartbeat").collect()
}

/// Both ends compress the same messages, and write the same bytes for them.
#[test]
#[ignore = "needs the Go peers: .ci/run interop"]
fn both_ends_compress_msgapps() {
    const COUNT: u64 = 1000;
    for (release, dialect) in [("3.6", Dialect::V3_6), ("3.7", Dialect::V3_7)] {
        let (ours, etcd) = Security::default().start(release, dialect);
        let [before_us, before_etcd] =
            [ours.url(), &etcd.url].map(|url| Tap::start(url.authority()));
        let urls = [&before_us, &before_etcd]
            .map(|tap| format!("http://{}", tap.address).parse().unwrap());
        let mut link = Link::connect(ours, etcd, urls);
        link.exchange(COUNT);
        link.stop();
        for (from, frames) in [
            ("etcd", msgapps(before_etcd, OURS, ETCDS, release)),
            ("us", msgapps(before_us, ETCDS, OURS, release)),
        ] {
            assert_eq!(frames.len() as u64, COUNT, "from {from}");
            let inexact = frames.iter().find(|frame| frame["exact"] == false);
            assert!(inexact.is_none(), "from {from}: {}", inexact.unwrap());
            let compressed = frames.iter().filter(|frame| frame["kind"] == "AppEntries").count();
            println!("etcd {release}, from {from}: {compressed} of {COUNT} MsgApps compressed");
            assert!(compressed as u64 > COUNT / 2, "from {from}: {compressed}");
        }
    }
}
