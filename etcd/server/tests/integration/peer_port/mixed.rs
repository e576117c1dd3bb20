//! A cluster whose members run our program or a release of etcd. The members have the numbers 0, 1, and so on.

use crate::support::site::{Program, Site, call, initial_cluster, lead};
use crate::support::until;
use prost::Message;
use raftwire_memberkit::client::Client;
use std::ops::Deref;

/// Stands for our program in a list of releases.
pub(crate) const OURS: &str = "raftwire";

/// A running member, with a client that stays connected.
pub(crate) struct Member {
    pub(crate) site: Site,
    pub(crate) client: Client,
}

impl Member {
    fn start(release: &'static str, mut site: Site, flags: Vec<String>) -> Self {
        site.flags = flags;
        site.start(if release == OURS { Program::Raftwire } else { Program::Etcd(release) });
        Self { client: site.client(), site }
    }

    /// Calls a method of `etcdserverpb` once. Returns the response, or the text of the error.
    pub(crate) fn call<A: Message + Default + 'static>(
        &self,
        method: &str,
        request: impl Message + 'static,
    ) -> Result<A, String> {
        call(&self.client, method, request).map_err(|status| status.message().to_owned())
    }

    /// Calls a method until it succeeds. An election can lose the answer to a change that was made.
    #[track_caller]
    pub(crate) fn change(&self, method: &str, request: impl Message + Clone + 'static) {
        until(method, || match self.call::<()>(method, request.clone()) {
            Err(error) if !error.contains("already exists") && !error.contains("compacted") => None,
            _ => Some(()),
        });
    }
}

impl Deref for Member {
    type Target = Site;

    fn deref(&self) -> &Site {
        &self.site
    }
}

pub(crate) struct Mixed {
    pub(crate) members: Vec<Member>,
}

impl Mixed {
    /// Founds a cluster with only these flags, and waits until member 0 leads.
    pub(crate) fn start(members: Vec<(&'static str, Site)>, flags: &[&str]) -> Self {
        let mut flags: Vec<_> = flags.iter().map(ToString::to_string).collect();
        flags.push(initial_cluster(members.iter().map(|(_, site)| site)));
        let start = |(release, site)| Member::start(release, site, flags.clone());
        let cluster = Self { members: members.into_iter().map(start).collect() };
        cluster.lead(0);
        cluster
    }

    /// Founds a cluster of one member of each release on loopback. It elects fast, and accepts new members at once.
    pub(crate) fn on_loopback(releases: &[&'static str]) -> Self {
        let flags = [
            "--heartbeat-interval=50",
            "--election-timeout=500",
            "--strict-reconfig-check=false",
            "--bcrypt-cost=4",
        ];
        let site = |(number, &release)| (release, Site::new(&format!("m{number}")));
        Self::start(releases.iter().enumerate().map(site).collect(), &flags)
    }

    /// Starts a member that was added to the cluster.
    pub(crate) fn join(&self, release: &'static str, site: Site) -> Member {
        let sites = self.members.iter().map(Deref::deref).chain([&site]);
        // The last value of a flag counts.
        let more = [initial_cluster(sites), "--initial-cluster-state=existing".into()];
        Member::start(release, site, [&self.members[0].flags[..], &more].concat())
    }

    /// Makes a member the leader, and waits until all members know it. Returns its term.
    pub(crate) fn lead(&self, number: usize) -> u64 {
        lead(&self.members.iter().map(Deref::deref).collect::<Vec<_>>(), number)
    }

    /// Runs `ask` while a member leads. Repeats it if a busy machine has caused an election meanwhile.
    pub(crate) fn while_leading<T>(&self, number: usize, mut ask: impl FnMut() -> T) -> T {
        until("a term without an election", || {
            let (term, answer) = (self.lead(number), ask());
            (self.lead(number) == term).then_some(answer)
        })
    }
}
