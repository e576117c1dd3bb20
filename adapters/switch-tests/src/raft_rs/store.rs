//! The state, and a file that has each change of the log as a line.
//!
//! The file survives the end of the process. It has no fsync, because the tests do not stop the machine.

use protobuf::Message;
use raftwire_services::{State, raft_rs::Store};
use raftwire_switch_tests::{BoxError, Options};
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{Read, Write};

#[derive(Serialize, Deserialize)]
pub enum Kind {
    Snapshot,
    Entry,
    HardState,
}

/// The applied numbers, each after the index of its entry.
#[derive(Clone, Default)]
pub struct Numbers(pub Vec<(u64, u64)>);

impl State for Numbers {
    fn to_snapshot(&self) -> Vec<u8> {
        serde_json::to_vec(&self.0).expect("JSON carries numbers")
    }

    fn restore(&mut self, snapshot: &[u8]) {
        self.0 = serde_json::from_slice(snapshot).expect("a whole snapshot");
    }
}

pub struct Disk {
    pub store: Store<Numbers>,
    file: File,
}

impl Disk {
    /// Restores the log and its last snapshot. raft-rs then hands out the committed entries again.
    pub fn open(options: &Options) -> Result<Self, BoxError> {
        let mut file =
            File::options().read(true).append(true).create(true).open(options.dir.join("log"))?;
        let mut text = String::new();
        file.read_to_string(&mut text)?;
        // SIGKILL may have cut the last line.
        text.truncate(text.rfind('\n').map_or(0, |at| at + 1));
        file.set_len(text.len() as u64)?;
        let disk = Self { store: Store::new(Numbers::default()), file };
        disk.store.log().members = (options.addresses.keys().copied(), []).into();
        for line in text.lines() {
            disk.change(serde_json::from_str(line)?)?;
        }
        Ok(disk)
    }

    pub fn save(&mut self, kind: Kind, value: &impl Message) -> Result<(), BoxError> {
        let record = (kind, value.write_to_bytes()?);
        self.file.write_all((serde_json::to_string(&record)? + "\n").as_bytes())?;
        self.change(record)
    }

    fn change(&self, (kind, bytes): (Kind, Vec<u8>)) -> Result<(), BoxError> {
        match kind {
            Kind::Snapshot => self.store.install(&Message::parse_from_bytes(&bytes)?),
            Kind::Entry => self.store.append(Message::parse_from_bytes(&bytes)?),
            Kind::HardState => self.store.log().hard_state = Message::parse_from_bytes(&bytes)?,
        }
        Ok(())
    }
}
