//! Fetches a copy of the database from one member, and compares it with the others.
//!
//! A copy is accepted if more than half of the voters have the same current keys, and the sender is not the only one of them.
//! A damaged member that runs is counted too: if its current keys match the copy, its damage is elsewhere in the file.
//!
//! The comparison does not cover old revisions. So the member prefers a sender whose file has checksums.
//! A member that has started with a damaged file is counted only if the sender has checksums, and no member has other keys.
//! Otherwise two files with the same damage could confirm each other.

use super::{MendError, PAUSE, SPARE_BYTES, Staged};
use crate::bootstrap::data_dir::snap_dir;
use crate::bootstrap::roll_call;
use crate::config::Config;
use crate::member::Member;
use crate::peer::{CopyRequest, HashAnswer, NoHash, PeerClient, PeerHash, Peers};
use crate::state::State;
use futures_util::future::join_all;
use raftwire::MemberId;
use raftwire::transport::PeerUrl;
use raftwire_mvcc::Options;
use raftwire_storage::wal::Metadata;
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;
use tokio::time::sleep;
use tracing::warn;

/// How long a member may take to list the members.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);
/// How long an etcd member may take to reach the revision of the copy.
const ETCD_LAG: Duration = Duration::from_secs(1);
/// How long an etcd member may take to hash its whole database.
const ETCD_HASH_TIME_MAX: Duration = Duration::from_secs(120);

pub(super) type Addresses = BTreeMap<MemberId, Vec<PeerUrl>>;

pub(super) struct Fetcher<'a> {
    pub(super) config: &'a Config,
    pub(super) owner: Metadata,
    /// The last entry that this member knows to be committed.
    pub(super) commit: u64,
    pub(super) client: &'a PeerClient,
    pub(super) request: CopyRequest,
    /// This member, if it runs.
    pub(super) member: Option<&'a Member>,
}

/// The hashes of the members at the revision of the copy.
struct Hashes {
    revision: i64,
    running: Vec<(MemberId, HashAnswer)>,
    of_etcd: Vec<PeerHash>,
}

impl Fetcher<'_> {
    /// Repeats [`fetch`](Self::fetch) while it fails because a voter is absent.
    pub(super) async fn fetch_when_present(&self, known: &Addresses) -> Result<Staged, MendError> {
        let mut has_warned = false;
        loop {
            let error = match self.fetch(known).await {
                Err(error @ MendError::Absent(_)) => error,
                fetched => return fetched,
            };
            if !std::mem::replace(&mut has_warned, true) {
                warn!("this member cannot mend itself: {error}");
            }
            sleep(PAUSE).await;
        }
    }

    /// Writes a durable and checked copy.
    pub(super) async fn fetch(&self, known: &Addresses) -> Result<Staged, MendError> {
        let peers = self.find_peers(known).await?;
        // The next attempt should not depend on the same member.
        let mut sources: Vec<_> = peers.urls.iter().collect();
        fastrand::shuffle(&mut sources);
        let verified = peers.with_vitals(|it| it.is_verified).await;
        sources.sort_by_key(|(id, _)| !verified.contains(id));
        let mut refusals = Vec::new();
        for (&id, urls) in sources {
            match self.request.begin(self.client, urls).await {
                Ok(revision) => {
                    let copy = Staged::new(self.config, id);
                    // The members remember the hashes of a revision only for a while, so they are asked at once.
                    let (mut hashes, own, received) = tokio::join!(
                        ask_hashes(&peers, revision),
                        self.own_hash(revision),
                        self.receive(&copy, urls)
                    );
                    received?;
                    let is_suspect = self.member.is_some_and(|it| it.is_suspect);
                    hashes.running.extend(own.filter(|_| !is_suspect || verified.contains(&id)));
                    return self.check(&copy, &hashes).map(|()| copy);
                }
                Err(error) => refusals.push(format!("{id}: {error}")),
            }
        }
        Err(MendError::NoCopy(refusals.join("; ")))
    }

    async fn own_hash(&self, revision: i64) -> Option<(MemberId, HashAnswer)> {
        let member = self.member?;
        member.read().await.ok()?;
        member.await_unlocked().await;
        let hash = member.store().running_hash(revision);
        Some((member.id, HashAnswer::Hash { hash, revision: None }))
    }

    /// Returns the other members that answer. Fails unless a quorum runs.
    ///
    /// Asks the `known` members for the member list, because the local log may lack new members.
    pub(super) async fn find_peers(&self, known: &Addresses) -> Result<Peers<'_>, MendError> {
        let owner = self.owner;
        let ask = async |urls: &Vec<PeerUrl>| {
            let answer = roll_call::ask(urls, self.client, ANSWER_TIME_MAX).await.ok()?;
            (answer.cluster.0 == owner.cluster).then_some(answer.members)
        };
        let listed = join_all(known.values().map(ask)).await.into_iter().flatten().flatten();
        let others = listed.filter(|member| member.id != owner.member);
        let others: Addresses = others.map(|member| (MemberId(member.id), member.urls())).collect();
        let answers = join_all(others.values().map(ask)).await;
        let urls: Addresses = others
            .into_iter()
            .zip(&answers)
            .filter_map(|(it, list)| list.as_ref().and(Some(it)))
            .collect();
        let runs =
            |id| urls.contains_key(&MemberId(id)) || self.member.is_some_and(|it| it.id.0 == id);
        let has_quorum = answers.iter().flatten().any(|list| {
            let voters = || list.iter().filter(|it| !it.is_learner);
            voters().filter(|it| runs(it.id)).count() > voters().count() / 2
        });
        if !has_quorum {
            let mut listed = answers.iter().flatten().flatten();
            let absent = listed.find(|it| !it.is_learner && !runs(it.id) && it.id != owner.member);
            return Err(
                absent.map_or(MendError::NoMajority, |it| MendError::Absent(MemberId(it.id)))
            );
        }
        Ok(Peers { client: self.client, cluster_id: owner.cluster, urls })
    }

    async fn receive(&self, copy: &Staged, urls: &[PeerUrl]) -> Result<(), MendError> {
        let Staged { disk, path, source: id, .. } = copy;
        disk.remove_if_exists(path)?;
        let (mut file, mut offset) = (disk.create(path)?, 0);
        while offset <= self.config.service.snapshot_bytes_max() {
            let part = self.request.part(self.client, urls, offset).await;
            let part = part.map_err(|error| MendError::NoCopy(format!("{id}: {error}")))?;
            if part.is_empty() {
                return Ok(file.sync()?);
            }
            // The copy may be much larger than the damaged file.
            if self.config.world.free_bytes(&snap_dir(self.config))? < SPARE_BYTES {
                return Err(MendError::NoRoom);
            }
            file.write_at(&part, offset)?;
            offset += part.len() as u64;
        }
        Err(MendError::BadCopy("it is much larger than the quota"))
    }

    fn check(
        &self,
        copy: &Staged,
        Hashes { revision, running, of_etcd }: &Hashes,
    ) -> Result<(), MendError> {
        let state = State::open(&*copy.disk, &copy.path, Options::default())?;
        let (store, members) = (&state.store, state.cluster().members());
        let (index, _) = store.saved_index().map_err(io::Error::other)?;
        let need = |holds: bool, fault| holds.then_some(()).ok_or(MendError::BadCopy(fault));
        need(store.is_verified(), "it has no checksums")?;
        need(store.revision() == *revision, "it has another revision than announced")?;
        need(index >= self.commit, "it lacks entries that this member has committed")?;
        need(members.iter().any(|it| it.id == self.owner.member), "it lacks this member")?;

        // Whether each member with a comparable hash agrees.
        let (own, mut agrees) = (store.running_hash(*revision), BTreeMap::new());
        for (id, running) in running {
            if let HashAnswer::Hash { hash, .. } = running {
                agrees.insert(id.0, hash.is_some() && *hash == own);
            }
        }
        if !of_etcd.is_empty() {
            let own = store.hash_kv(*revision).map_err(io::Error::other)?;
            for (id, other) in of_etcd {
                if let Ok(other) = other
                    && other.compact_revision == own.compact_revision
                {
                    *agrees.entry(id.0).or_default() |= other.hash == own.hash;
                }
            }
        }
        if self.member.is_some_and(|it| it.is_suspect) && agrees.values().any(|it| !it) {
            agrees.remove(&self.owner.member);
        }
        let voters = || members.iter().filter(|member| !member.is_learner);
        let votes = voters().filter(|voter| agrees.get(&voter.id) == Some(&true)).count();
        need(
            votes > voters().count() / 2,
            "no majority has confirmed its hash. If all voters run, see Mending in docs/damage.md",
        )?;
        // If the sender is the only voter, it is a majority on its own. A second member must still confirm its copy.
        need(
            agrees.values().filter(|it| **it).count() > 1,
            "only its sender has confirmed its hash",
        )
    }
}

async fn ask_hashes(peers: &Peers<'_>, revision: i64) -> Hashes {
    let (running, mut etcd) = (peers.running_hashes(revision).await, peers.clone());
    etcd.urls.retain(|id, _| running.contains(&(*id, HashAnswer::Lacking)));
    if !etcd.urls.is_empty() {
        sleep(ETCD_LAG).await;
    }
    let mut of_etcd = etcd.hashes(revision, ETCD_HASH_TIME_MAX).await;
    // For the revision of a compaction, etcd returns an error or the hash from before the compaction.
    // An idle cluster may stay at that revision. So also request the current hash, with revision 0.
    let is_current = |it: &PeerHash| it.1.is_ok_and(|hash| hash.revision == revision);
    let may_be_idle = |it: &PeerHash| is_current(it) || it.1 == Err(NoHash::Compacted);
    etcd.urls.retain(|id, _| of_etcd.iter().any(|it| it.0 == *id && may_be_idle(it)));
    of_etcd.extend(etcd.hashes(0, ETCD_HASH_TIME_MAX).await.into_iter().filter(is_current));
    Hashes { revision, running, of_etcd }
}
