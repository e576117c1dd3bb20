//! Requests about keys, leases and alarms.

use super::History;
use super::member::{Program, REQUEST_BYTES_MAX};
use super::users::ROOT;
use raftwire::raftpb::Entry;
use raftwire_etcd::messages::*;
use raftwire_etcd::parts::Operation;
use raftwire_memberkit::{post_proposal, put_request, txn_request, until};
use raftwire_mvcc::TXN_OPS_MAX;
use raftwire_mvcc::messages::Request;

pub(super) const PUT: &str = "KV/Put";
const TXN: &str = "KV/Txn";
const COMPACT: &str = "KV/Compact";
const GRANT: &str = "Lease/LeaseGrant";
const REVOKE: &str = "Lease/LeaseRevoke";
pub(super) const ALARM: &str = "Maintenance/Alarm";

impl History {
    pub(super) fn send_requests(&mut self, count: usize) {
        for _ in 0..count {
            match self.random.u8(..100) {
                0..2 => self.send_under_alarms(),
                2..5 => self.send_at_limit(),
                5..10 => self.propose_without_client(),
                _ => self.send_usual(),
            }
        }
    }

    /// Sends each kind of rare request.
    pub(super) fn send_rare(&mut self) {
        self.send_under_alarms();
        self.send_at_limit();
        self.propose_without_client();
        // These succeed, unless a compaction or a lease is there already.
        let (at, id) = (self.any_member(), self.lease());
        let compaction = CompactionRequest { revision: self.revision, physical: true };
        self.send(at, ROOT, COMPACT, &compaction);
        self.send(at, ROOT, GRANT, &LeaseGrantRequest { id, ttl: 600 });
        self.send(at, ROOT, REVOKE, &LeaseRevokeRequest { id });
    }

    fn send_usual(&mut self) {
        let (at, user) = (self.any_member(), self.any_user());
        match self.random.u8(..100) {
            0..16 => {
                let put = self.put();
                self.send(at, user, PUT, &put)
            }
            16..22 => {
                let deletion = self.deletion();
                self.send(at, user, "KV/DeleteRange", &deletion)
            }
            22..62 => self.send_txn(at, user),
            62..67 => {
                let request = CompactionRequest { revision: self.any_revision(), physical: false };
                self.send(at, user, COMPACT, &request)
            }
            67..75 => {
                // The first two get the shortest time, and so expire during a run.
                let ttl = self.pick(&[-1, 1, 600, 600, 9_000_000_000, 9_000_000_001]);
                let request = LeaseGrantRequest { id: self.lease(), ttl };
                self.send(at, user, GRANT, &request)
            }
            75..79 => {
                let request = LeaseRevokeRequest { id: self.lease() };
                self.send(at, user, REVOKE, &request)
            }
            79..82 => {
                let request = LeaseKeepAliveRequest { id: self.lease() };
                self.send(at, user, "Lease/LeaseKeepAlive", &request)
            }
            _ => self.change_users(at),
        };
    }

    fn send_txn(&mut self, at: u64, user: &'static str) -> bool {
        let mut txn = self.txn();
        // Up to etcd 3.6 only the member with the client checks the outermost ranges. If that member is etcd and a
        // range fails, it differs from all other members of etcd.
        if self.release != "3.7" && self.cluster[at].program == Program::Etcd {
            for branch in [&mut txn.success, &mut txn.failure] {
                branch.retain(|op| !matches!(op.request, Some(Request::Range(_))));
            }
        }
        self.send(at, user, TXN, &txn)
    }

    /// Sends a request that is just within a limit, or just beyond it.
    fn send_at_limit(&mut self) {
        let (at, ops) = (self.any_member(), TXN_OPS_MAX + self.random.usize(..2));
        let txn = match self.random.u8(..3) {
            0 => self.deep_txn(ops),
            1 => txn_request((0..ops).map(|key| Request::Put(put_request(format!("i{key}"), "")))),
            _ => {
                for room in [0, self.random.usize(..64)] {
                    let put = put_request(self.key(), vec![7; REQUEST_BYTES_MAX - room]);
                    self.send(at, ROOT, PUT, &put);
                }
                return;
            }
        };
        self.send(at, ROOT, TXN, &txn);
    }

    /// Logs an entry for which no member has a client.
    fn propose_without_client(&mut self) {
        let (what, operation) = match self.random.u8(..8) {
            // A leader writes checkpoints only every 5 minutes.
            0..3 => {
                let checkpoints = [500, 0, 100]
                    .map(|remaining_ttl| LeaseCheckpoint { id: self.lease(), remaining_ttl });
                let request = LeaseCheckpointRequest { checkpoints: checkpoints.into() };
                ("checkpoint", Operation::LeaseCheckpoint(request))
            }
            3..7 => ("transaction whose client has left", Operation::Txn(self.txn())),
            _ => ("transaction beyond the usual depth", Operation::Txn(self.deep_txn(150))),
        };
        self.count(what.into());
        self.journal.push(format!("    {:.1500}", format!("{operation:?}")));
        let user = self.any_user();
        self.journal.push(format!("    by {user:?}"));
        self.propose(user, &operation);
    }

    /// Raises some alarms, and disarms them in another order. Other requests come in between.
    fn send_under_alarms(&mut self) {
        self.disarm_alarms();
        let mut alarms: Vec<_> = (0..self.random.u8(1..4)).map(|_| self.any_alarm()).collect();
        for action in [AlarmAction::Activate, AlarmAction::Deactivate] {
            self.random.shuffle(&mut alarms);
            for alarm in &alarms {
                let at = self.any_member();
                self.send(at, ROOT, ALARM, &AlarmRequest { action: action.into(), ..*alarm });
                (0..3).for_each(|_| self.send_usual());
            }
        }
        let has = |kind: AlarmType| alarms.iter().any(|it| it.alarm == kind as i32);
        if has(AlarmType::NoSpace) && has(AlarmType::Corrupt) {
            self.count("both alarms".into());
        }
        self.disarm_alarms();
    }

    fn any_alarm(&mut self) -> AlarmRequest {
        let (action, at) = (AlarmAction::Activate.into(), self.any_member());
        let member_id = if self.one_in(4) { 7 } else { self.cluster[at].id() };
        AlarmRequest { action, member_id, alarm: self.pick(&[0, 1, 1, 1, 2, 2]) }
    }

    pub(super) fn disarm_alarms(&mut self) {
        let at = self.any_member();
        until("all alarms are disarmed", || {
            let listed = self.cluster[at].ask(ROOT, ALARM, &AlarmRequest::default());
            let AlarmResponse { alarms, .. } = listed.ok()?;
            for it in &alarms {
                let action = AlarmAction::Deactivate.into();
                let request = AlarmRequest { action, member_id: it.member_id, alarm: it.alarm };
                self.send(at, ROOT, ALARM, &request);
            }
            alarms.is_empty().then_some(())
        });
    }

    /// Ends a round with a put, and sometimes leaves an alarm for the comparison and the next event.
    ///
    /// etcd 3.4 stores the index of an entry only if it changes keys or users. After a restart it applies the later
    /// entries a second time, and one that has failed may then succeed.
    pub(super) fn end_round(&mut self) {
        let put = put_request("round", "");
        until("a put succeeds", || {
            let leader = self.settle();
            if self.send(leader, ROOT, PUT, &put) {
                return Some(());
            }
            self.disarm_alarms();
            None
        });
        if self.one_in(6) {
            let (at, alarm) = (self.any_member(), self.any_alarm());
            self.send(at, ROOT, ALARM, &alarm);
        }
    }

    /// Passes an operation to the leader, as a follower does. This is for entries that no client can cause.
    fn propose(&self, user: &str, operation: &Operation) {
        let number = self.settle();
        let (leader, from) =
            (&self.cluster[number], self.cluster[self.cluster.others(number)[0]].id());
        let header = until("the leader answers", || leader.status()?.header);
        let mut data = Vec::new();
        operation.encode(&mut data);
        let sender = EntryHeader { id: 1, username: user.into(), auth_revision: u64::MAX };
        prost::encoding::message::encode(100, &sender, &mut data);
        let entry = Entry { data: Some(data.into()), ..Entry::default() };
        let status = post_proposal(&leader.site.peer_address, header, from, self.release, entry);
        assert_eq!(status, Some(204));
    }
}
