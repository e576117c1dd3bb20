//! The tests of `disk.rs`.

use crate::disk::{Disk, decode, export};
use crate::state::State;
use raftwire_openraft::{Format, Serde};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Command {
    Limit(f64),
    Grid(BTreeMap<(u8, u8), String>),
    Patch(Option<Option<u8>>),
    Nested(Box<Self>),
    Put { key: String },
}

/// Returns commands that the network carries, and JSON does not.
fn beyond_json() -> [Command; 4] {
    let deepest = (0..255).fold(Command::Limit(1.0), |it, _| Command::Nested(Box::new(it)));
    assert!(Serde::encode(&deepest).is_ok());
    assert!(Serde::encode(&Command::Nested(Box::new(deepest.clone()))).is_err());
    let grid = Command::Grid([((1, 2), "blue".into())].into());
    [Command::Limit(f64::INFINITY), grid, Command::Patch(Some(None)), deepest]
}

#[tokio::test]
async fn the_disk_keeps_all_that_the_network_carries() {
    let folder = tempfile::tempdir().unwrap();
    let disk = Disk::open(&folder.path().join("node.redb")).await.unwrap();
    for (index, command) in (0..).zip(beyond_json()) {
        // An entry and a state wrap the command.
        let wrapped = vec![(index, Some(command))];
        disk.append(vec![(index, wrapped.clone())]).await.unwrap();
        disk.set("snapshot", &wrapped).await.unwrap();
        assert_eq!(disk.last_entry().unwrap().as_ref(), Some(&wrapped));
        assert_eq!(disk.get("snapshot").unwrap().as_ref(), Some(&wrapped));
        assert_eq!(
            decode::<Vec<(u64, Option<Command>)>>(&export(&wrapped).unwrap()).unwrap(),
            wrapped
        );
    }
}

#[tokio::test]
async fn the_log_takes_no_entry_that_it_cannot_read() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Entry {
        Readable,
        #[serde(skip_deserializing)]
        Unreadable,
    }
    let folder = tempfile::tempdir().unwrap();
    let disk = Disk::open(&folder.path().join("node.redb")).await.unwrap();
    disk.append(vec![(0, Entry::Readable)]).await.unwrap();
    let error = disk.append(vec![(1, Entry::Readable), (2, Entry::Unreadable)]).await.unwrap_err();
    assert!(error.to_string().contains("entry 2 cannot be read again"), "{error}");
    assert_eq!(disk.entries::<Entry>(..).unwrap(), [Entry::Readable]);
}

#[cfg(unix)]
#[tokio::test]
async fn the_data_and_the_key_are_for_their_owner_only() {
    use std::os::unix::fs::MetadataExt;
    let folder = tempfile::tempdir().unwrap();
    Disk::open(&folder.path().join("node.redb")).await.unwrap();
    crate::demo::make_certificates(folder.path()).unwrap();
    for name in ["node.redb", "node.key"] {
        assert_eq!(folder.path().join(name).metadata().unwrap().mode() & 0o777, 0o600, "{name}");
    }
}

#[tokio::test]
async fn an_old_program_refuses_a_log_with_a_new_field() {
    let folder = tempfile::tempdir().unwrap();
    let disk = Disk::open(&folder.path().join("node.redb")).await.unwrap();
    disk.append(vec![(0, json!({"Put": {"key": "color", "ttl": 5}}))]).await.unwrap();
    let error = disk.entries::<Command>(..).unwrap_err().to_string();
    assert!(error.contains("unknown field"), "{error}");
}

#[test]
fn an_old_program_refuses_a_snapshot_with_a_new_field() {
    for ttl in [5.0, f64::INFINITY] {
        let ttls = BTreeMap::from([("color".to_owned(), ttl)]);
        let state =
            BTreeMap::from([("pairs".to_owned(), BTreeMap::new()), ("ttls".to_owned(), ttls)]);
        let error = decode::<State>(&export(&state).unwrap()).err().unwrap().to_string();
        assert!(error.contains("unknown field"), "{error}");
    }
}

#[test]
fn snapshots_pass_between_this_store_and_its_first_version() {
    let state = State { pairs: [("color".into(), "blue".into())].into() };
    let sent: State = serde_json::from_slice(&export(&state).unwrap()).unwrap();
    let received: State = decode(br#"{"pairs":{"color":"blue"}}"#).unwrap();
    assert!(sent.pairs == state.pairs && received.pairs == state.pairs);
}
