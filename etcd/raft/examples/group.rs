//! Three members in one thread replicate a list of words.
//!
//! ```text
//! cargo run -p raftwire-raft --example group
//! ```
//!
//! A real program has one member in each process, sends the messages over a network, and writes to a
//! disk what this one keeps in memory. It also stores snapshots, beginning with that of the founders. See
//! "Further tasks" in the documentation of the crate.

use raftwire::MemberId;
use raftwire::raftpb::{ConfState, Entry, EntryType, HardState, Message};
use raftwire_raft::{Config, Raft, Role, StoredState};

/// A member, its log "on disk", and its state machine.
struct Member {
    raft: Raft,
    disk: (HardState, Vec<Entry>),
    words: Vec<String>,
}

impl Member {
    fn new(id: MemberId, voters: &[MemberId]) -> Result<Self, Box<dyn std::error::Error>> {
        let conf_state = ConfState { voters: voters.to_vec(), ..ConfState::default() };
        let raft = Raft::new(Config::new(id), StoredState::founding(conf_state))?;
        Ok(Self { raft, disk: Default::default(), words: Vec::new() })
    }

    /// Does everything that raft asks for, and returns the messages to send.
    fn turn(&mut self) -> Vec<Message> {
        // The entries must be stored before the answers that acknowledge them leave.
        if let Some(write) = self.raft.begin_write() {
            for entry in self.raft.written_entries(&write) {
                self.disk.1.retain(|stored| stored.index < entry.index);
                self.disk.1.push(entry.clone());
            }
            self.disk.0 = write.hard_state.unwrap_or(self.disk.0);
            // Only new members and those behind a compaction get snapshots. This group has neither.
            assert!(!write.has_snapshot);
            // With a real disk, sync it here if `write.must_sync` is true.
            self.raft.finish_write(write);
        }
        for entry in self.raft.committed_entries().cloned().collect::<Vec<_>>() {
            // An impossible membership change has no effect, on all members alike.
            let _ = self.raft.apply_conf_change(&entry);
            if let (EntryType::NORMAL, Some(data)) = (entry.entry_type, &entry.data) {
                self.words.push(String::from_utf8_lossy(data).into_owned());
            }
            self.raft.applied(entry.index);
        }
        let mut messages = Vec::new();
        self.raft.take_messages(&mut messages);
        messages
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let ids = [1, 2, 3].map(MemberId);
    let mut members = ids.iter().map(|id| Member::new(*id, &ids)).collect::<Result<Vec<_>, _>>()?;
    let mut words = ["once", "upon", "a", "time"].into_iter();
    // Each round is a tick. A real program ticks every 100 ms.
    while members.iter().any(|member| member.words.len() < 4) {
        for member in &mut members {
            member.raft.tick();
            if member.raft.role() == Role::Leader
                && let Some(word) = words.next()
            {
                member.raft.propose([Entry { data: Some(word.into()), ..Entry::default() }])?;
            }
        }
        loop {
            let sent: Vec<_> = members.iter_mut().flat_map(Member::turn).collect();
            if sent.is_empty() {
                break;
            }
            for message in sent {
                let receiver = members.iter_mut().find(|member| member.raft.id() == message.to);
                // A refused message is like a lost one, unless this member has wrong data.
                match receiver.map(|receiver| receiver.raft.step(message)) {
                    Some(Err(error)) if error.is_fatal() => return Err(error.into()),
                    _ => {}
                }
            }
        }
    }
    for member in &members {
        let (id, role, stored) = (member.raft.id(), member.raft.role(), member.disk.1.len());
        println!("member {id}, {role}, {stored} entries: {}", member.words.join(" "));
    }
    Ok(())
}
