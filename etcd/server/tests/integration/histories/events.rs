//! Restarts, swaps of the program, snapshots, and changes of members.

use super::History;
use super::member::{Member, Program, SNAPSHOT_ENTRIES};
use super::users::ROOT;
use prost::Message;
use raftwire_etcd::messages::{MemberIdRequest, MemberUpdateRequest};
use raftwire_memberkit::{learner_request, range_request, until, voter_request};
use raftwire_testkit::port::ReservedPort;
use rustix::process::Signal;
use std::fmt::Debug;

const ADD: &str = "Cluster/MemberAdd";
const UPDATE: &str = "Cluster/MemberUpdate";
const PROMOTE: &str = "Cluster/MemberPromote";
const REMOVE: &str = "Cluster/MemberRemove";

#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    /// A member with this program gets a signal, and starts again.
    Restart(Program, Signal),
    /// A member gets a signal, and the other program starts on its directory.
    Swap(Signal),
    /// A member with this program gets a snapshot from the other program.
    SnapshotTo(Program),
    /// Members that never start are added, changed and removed.
    ChangeMembers,
    /// A new member joins as a learner, and takes the place of an old one.
    Replace,
}

impl Event {
    /// The events of the first rounds. They stop and kill both programs too.
    pub(super) const FIRST: [Self; 6] = [
        Self::Swap(Signal::KILL),
        Self::Swap(Signal::KILL),
        Self::SnapshotTo(Program::Etcd),
        Self::SnapshotTo(Program::Raftwire),
        Self::ChangeMembers,
        Self::Replace,
    ];
    pub(super) const ALL: [Self; 10] = [
        Self::Restart(Program::Etcd, Signal::TERM),
        Self::Restart(Program::Etcd, Signal::KILL),
        Self::Restart(Program::Raftwire, Signal::TERM),
        Self::Restart(Program::Raftwire, Signal::KILL),
        Self::Swap(Signal::TERM),
        Self::Swap(Signal::KILL),
        Self::SnapshotTo(Program::Etcd),
        Self::SnapshotTo(Program::Raftwire),
        Self::ChangeMembers,
        Self::Replace,
    ];
}

impl History {
    pub(super) fn cause(&mut self, event: Event) {
        // Under an alarm etcd 3.4 checks rights only if it has restarted, so its members would differ.
        if self.release == "3.4" {
            self.disarm_alarms();
        }
        match event {
            Event::Restart(program, signal) => {
                let at = self.member_with(program);
                self.restart(at, signal, program);
            }
            Event::Swap(signal) => {
                // Two of the three members have this program, so the cluster stays mixed.
                let is_etcd = |member: &&Member| member.program == Program::Etcd;
                let is_most = self.cluster.members.iter().filter(is_etcd).count() > 1;
                let old = if is_most { Program::Etcd } else { Program::Raftwire };
                let at = self.member_with(old);
                self.restart(at, signal, old.other());
                self.count(format!("swap to {}", old.other()));
            }
            Event::SnapshotTo(program) => self.send_snapshot(program),
            Event::ChangeMembers => self.change_members(),
            Event::Replace => self.replace_member(),
        }
        self.settle();
    }

    fn member_with(&mut self, program: Program) -> u64 {
        let mut found = self.cluster.running();
        found.retain(|at| self.cluster[*at].program == program);
        self.pick(&found)
    }

    fn end(&mut self, at: u64, signal: Signal) {
        let member = &self.cluster[at];
        let how = if signal == Signal::KILL { "kill" } else { "stop" };
        let (what, name) =
            (format!("{how} of {}", member.program), format!("    {}", member.site.name));
        member.end(signal);
        self.count(what);
        self.journal.push(name);
    }

    fn restart(&mut self, at: u64, signal: Signal, next: Program) {
        // These requests may not be in the database yet. For etcd 3.4, see `end_round`.
        if self.release != "3.4" {
            self.send_requests(6);
        }
        self.end(at, signal);
        self.settle();
        self.send_requests(6);
        self.cluster[at].program = next;
        self.start_member(at);
    }

    fn send_snapshot(&mut self, program: Program) {
        let (receiver, sender) = (self.member_with(program), self.member_with(program.other()));
        self.lead(sender);
        self.end(receiver, Signal::TERM);
        self.send_requests(SNAPSHOT_ENTRIES);
        self.end_round();
        if self.release == "3.4" {
            self.disarm_alarms();
        }
        self.wait_for_snapshots();
        // After a restart the log in memory begins at the snapshot. No flag makes etcd 3.4 drop entries that early.
        self.end(sender, Signal::TERM);
        self.start_member(sender);
        self.lead(sender);
        let before = self.cluster[receiver].received_snapshots();
        self.start_member(receiver);
        self.settle();
        if self.cluster[receiver].received_snapshots() > before {
            self.count(format!("snapshot from {} to {program}", program.other()));
        }
    }

    fn change_members(&mut self) {
        let ports = [(); 3].map(|()| ReservedPort::new());
        let [first, second, third] = ports.each_ref().map(|it| format!("http://{}", it.address()));
        let taken = self.cluster[1].site.peer_url();
        for url in [&taken, &first, &second] {
            self.change_member(ADD, &learner_request(url));
        }
        let (id, voter) = (self.id_of(&first).unwrap_or(7), self.cluster[1].id());
        for id in [id, voter, 7] {
            self.change_member(PROMOTE, &MemberIdRequest { id });
        }
        // Three of four voters run, which is still a quorum.
        self.change_member(ADD, &voter_request(&second));
        let absent = self.id_of(&second).unwrap_or(7);
        for (id, url) in [(absent, &taken), (7, &third), (absent, &third), (id, &second)] {
            self.change_member(UPDATE, &MemberUpdateRequest { id, peer_urls: vec![url.clone()] });
        }
        self.compare();
        [first, second, third].iter().for_each(|url| self.remove_member(url));
        self.change_member(REMOVE, &MemberIdRequest { id });
    }

    fn replace_member(&mut self) {
        let old = self.any_member();
        let new = Member::new(self.round + 2, self.cluster[old].program);
        let (url, old_url) = (new.site.peer_url(), self.cluster[old].site.peer_url());
        let id = until("a learner is added", || {
            self.change_member(ADD, &learner_request(&url));
            self.id_of(&url)
        });
        self.settle();
        self.cluster.members.push(new);
        self.start_member(4);
        until("the learner is promoted", || {
            self.cluster[4].assert_alive();
            let leader =
                (1..=3).find(|at| self.cluster[*at].status().is_some_and(|it| it.is_leader()))?;
            self.send(leader, ROOT, PROMOTE, &MemberIdRequest { id });
            self.cluster[leader].members()?.iter().all(|member| !member.is_learner).then_some(())
        });
        self.lead(old % 3 + 1);
        // The old member runs until the others have removed it.
        let _old = self.cluster.members.remove(usize::try_from(old - 1).unwrap());
        self.remove_member(&old_url);
    }

    fn remove_member(&mut self, url: &str) {
        until("a member is removed", || {
            let Some(id) = self.id_of(url) else { return Some(()) };
            self.change_member(REMOVE, &MemberIdRequest { id });
            None
        });
    }

    fn id_of(&self, url: &str) -> Option<u64> {
        let members =
            until("the leader lists the members", || self.cluster[self.settle()].members());
        members.iter().find(|member| member.peer_urls == [url]).map(|member| member.id)
    }

    fn change_member(
        &mut self,
        path: &'static str,
        request: &(impl Message + Clone + Debug + 'static),
    ) {
        // The leader drops a change while it has not applied the one before.
        let (leader, any) = (self.settle(), self.any_member());
        // The status of etcd is ahead of its raft: see `Site::wait_for_last_change`. An alarm may refuse this read.
        let _ = self.cluster[leader].ask::<()>(ROOT, "KV/Range", &range_request("a", ""));
        // etcd 3.4 passes a promotion to the leader without the token, and then tries again until its timeout.
        let at = if path == PROMOTE && self.release == "3.4" { leader } else { any };
        self.send(at, ROOT, path, request);
        self.changed_at = until("the members agree", || self.agreement()).1;
    }
}
