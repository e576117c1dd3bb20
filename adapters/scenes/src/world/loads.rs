//! Decides when and where the clients write.

use super::clients::{Request, Role};
use super::{Down, WRITE_BYTES, World};
use crate::net;
use crate::scene::{Habit, PATIENCE_MS, WRITE_INTERVAL_MS, WRITES_BESIDE, Who};

/// The patience of a small write beside a large answer. Most large answers of a scene take longer.
const BESIDE_PATIENCE_MS: u64 = 3000;

impl World {
    /// The next node in turn gets one write for each group.
    pub(super) fn write_steadily(&mut self) {
        let turn = usize::try_from(self.now_ms / WRITE_INTERVAL_MS).unwrap_or_default();
        let id = self.serving.iter().nth(turn % self.serving.len()).copied().unwrap_or(0);
        if !self.is_serving(id) {
            return;
        }
        for group in self.groups() {
            let request = Request { group, ..self.request(Role::Single, WRITE_BYTES) };
            match self.scene.habit {
                Habit::Waits => _ = self.write(id, request),
                Habit::Repeats { after_ms } | Habit::MovesOn { after_ms } => {
                    self.attempt(id, Request { patience_ms: after_ms, ..request });
                }
            }
        }
    }

    /// Lets the clients whose patience has ended follow their habit.
    pub(super) fn follow_up(&mut self) {
        self.clients.collect();
        for number in std::mem::take(&mut self.attempts) {
            let write = &self.clients.writes[number];
            let (id, request) = (write.node, write.request);
            if write.has_succeeded() || write.left_ms.is_some() {
                continue;
            }
            if write.result.is_none() || self.now_ms < write.begin_ms + request.patience_ms {
                self.attempts.push(number);
                continue;
            }
            let first = if let Role::Repeat { first } = request.role { first } else { number };
            if let Habit::MovesOn { .. } = self.scene.habit {
                let mut others = self.serving.range(id + 1..).chain(self.serving.range(..id));
                if let Some(&other) = others.find(|it| self.is_serving(**it)) {
                    let newer = self.request(Role::Newer { first }, WRITE_BYTES);
                    self.write(other, Request { group: request.group, ..newer });
                }
            } else if self.now_ms < self.clients.writes[first].begin_ms + PATIENCE_MS {
                self.attempt(id, Request { role: Role::Repeat { first }, ..request });
            }
        }
    }

    /// Writes all entries at once in the first group, and waits for the results.
    pub(super) fn write_all(&mut self, at: Who, count: u32, bytes: usize) -> Result<(), Down> {
        let (id, request) = (self.find(at), self.request(Role::Single, bytes.max(WRITE_BYTES)));
        let numbers = Vec::from_iter((0..count).map(|_| self.write(id, request)));
        self.wait_for_results(&numbers)
    }

    pub(super) fn burst(
        &mut self,
        at: Who,
        (count, sizes): (u32, [usize; 2]),
        gap_ms: u64,
        stall_ms: u64,
    ) -> Result<(), Down> {
        let (id, first) = (self.find(at), self.clients.writes.len());
        let leader = self.ips[&self.find(Who::Leader)];
        net::with(|net| net.host(leader).stall_ms = stall_ms);
        let mut numbers = Vec::new();
        for (_, bytes) in (0..count).zip(sizes.into_iter().cycle()) {
            numbers.push(self.write(id, self.request(Role::InBurst { first }, bytes)));
            self.pass(gap_ms);
        }
        self.wait_for_results(&numbers)
    }

    pub(super) fn large_answers(&mut self, at: Who, count: u32, bytes: usize) -> Result<(), Down> {
        let (id, mut numbers) = (self.find(at), Vec::new());
        let large = Request { answer_bytes: bytes, ..self.request(Role::Single, WRITE_BYTES) };
        let small = Request {
            role: Role::Beside,
            answer_bytes: 0,
            patience_ms: BESIDE_PATIENCE_MS,
            ..large
        };
        for index in 0..=count {
            numbers.extend((0..WRITES_BESIDE).map(|_| self.write(id, small)));
            if index < count {
                numbers.push(self.write(id, large));
            }
        }
        // These begin while the answers are under way.
        self.pass(200);
        numbers.extend((0..WRITES_BESIDE).map(|_| self.write(id, small)));
        self.wait_for_results(&numbers)
    }

    fn is_serving(&self, id: u64) -> bool {
        self.nodes.get(&id).is_some_and(|it| !it.is_frozen)
    }

    fn request(&self, role: Role, bytes: usize) -> Request {
        Request { role, bytes, patience_ms: self.scene.patience_ms(), ..Request::default() }
    }

    fn attempt(&mut self, id: u64, request: Request) {
        let number = self.write(id, request);
        self.attempts.push(number);
    }

    /// Begins a write, and returns its number.
    fn write(&mut self, id: u64, request: Request) -> usize {
        if !matches!(request.role, Role::Repeat { .. }) {
            self.needed_bytes += (request.bytes * self.ips.len() + request.answer_bytes) as u64;
        }
        self.clients.write(&self.nodes[&id], request, self.now_ms);
        self.clients.writes.len() - 1
    }

    /// Waits for the results of an event's own writes. It ignores the steady writes that began during the event.
    ///
    /// The time to catch up counts from here. A slow steady write would delay that start, and so reward the slower network.
    fn wait_for_results(&mut self, numbers: &[usize]) -> Result<(), Down> {
        self.wait("writes have no result", |world| {
            numbers.iter().all(|number| world.clients.writes[*number].result.is_some())
        })
    }
}
