//! The requests of clients and of the operator.

use super::process::Input;
use super::request::Request;
use super::world::World;
use bytes::Bytes;

/// The number of keys that all clients write.
const HOT_KEYS: u32 = 5;
/// How long clients prefer one member.
const PREFERENCE_STEPS: u64 = 400;

impl World {
    pub(super) fn ask(&mut self) {
        let plan = self.plan.clone();
        if self.chance(plan.load)
            && let Some(id) = self.random_running()
        {
            // If all clients use one member, an isolated leader gets many requests that are never
            // committed.
            let prefers_member = plan.prefers_member && self.random.u32(..5) > 0;
            self.ask_writes(if prefers_member { self.preferred_member() } else { id });
        }
        if self.chance(plan.reads)
            && let Some(id) = self.random_running()
        {
            self.ask_read(id);
        }
        if self.chance(plan.changes)
            && let Some(id) = self.random_running()
        {
            self.ask_change(id);
        }
        if self.chance(plan.elections)
            && let Some(id) = self.random_running()
        {
            let to = self.random_running().unwrap_or(id);
            let input = if self.random.bool() { Input::Campaign } else { Input::Transfer(to) };
            self.push(id, input);
        }
    }

    fn preferred_member(&self) -> u64 {
        1 + self.now() / PREFERENCE_STEPS % self.plan.founders
    }

    /// Returns a new request id of this member.
    pub(super) fn id_of(&mut self, member: u64) -> u64 {
        self.next_id += 1;
        // The member uses lower ids for its own reads.
        member << 48 | 1 << 40 | self.next_id
    }

    pub(super) fn ask_writes(&mut self, member: u64) {
        let count = if self.random.u32(..4) == 0 { self.random.usize(1..8) } else { 1 };
        let mut requests = Vec::new();
        for _ in 0..count {
            let id = self.id_of(member);
            let request = self.request(id);
            self.judge.asked_write(member, id);
            requests.push((id, request.encode()));
        }
        self.push(member, Input::Propose(requests));
    }

    pub(super) fn request(&mut self, id: u64) -> Request {
        let hot = Bytes::from(format!("hot{}", self.random.u32(..HOT_KEYS)));
        let mut value = format!("{id:x}").into_bytes();
        // Some values are large enough to be sent by reference and to fill a segment.
        let len = if self.random.u32(..60) == 0 { 5000 } else { self.random.usize(16..80) };
        value.resize(value.len().max(len), b'.');
        match self.random.u32(..20) {
            13..18 => Request { id, key: hot, value: None },
            18.. if self.plan.has_new_keys => {
                Request { id, key: format!("once{id:x}").into(), value: Some(value.into()) }
            }
            _ => Request { id, key: hot, value: Some(value.into()) },
        }
    }

    pub(super) fn ask_read(&mut self, member: u64) {
        let id = self.id_of(member);
        self.judge.asked_read(member, id);
        self.push(member, Input::Read(id));
    }

    pub(super) fn ask_change(&mut self, member: u64) {
        let id = self.id_of(member);
        if let Some(change) = self.operator.pick(id, &mut self.random) {
            self.log(format_args!("{member}: request {change:?}"));
            self.push(member, Input::Change(id, change));
        }
    }
}
