//! The members of a cluster, their links and their leader.

use crate::links::Links;
use crate::{Site, until};
use raftwire_launcher::leader::{self, View};
use std::ops::{Index, IndexMut};

/// What a cluster needs of each kind of member.
pub trait Member {
    /// Returns the address at which the member listens for its peers.
    fn peer_address(&self) -> String;
    fn is_running(&self) -> bool;
    /// Returns what the running member knows, if it answers.
    fn view(&self) -> Option<View>;
    /// Sends this leader one request to transfer the leadership to the member with the id `to`.
    fn hand_over(&self, to: u64);
}

/// Members with the numbers 1, 2, and so on. `cluster[1]` is the first one.
pub struct Cluster<M = Site> {
    pub members: Vec<M>,
    links: Option<Links>,
}

impl<M: Member> Cluster<M> {
    pub fn of(members: impl IntoIterator<Item = M>) -> Self {
        Self { members: members.into_iter().collect(), links: None }
    }

    /// Puts a relay in front of each member, so that the test can cut the links.
    pub(crate) fn behind_links(self) -> Self {
        Self { links: Some(Links::new()), ..self }
    }

    pub fn links(&self) -> &Links {
        self.links.as_ref().expect("the cluster has links")
    }

    /// Returns the URL at which peers reach a member.
    pub fn url(&self, number: u64) -> String {
        let address = self[number].peer_address();
        match self.links {
            Some(_) => self.links().url(number, address.parse().unwrap()),
            None => format!("http://{address}"),
        }
    }

    /// Returns the numbers of the running members.
    pub fn running(&self) -> Vec<u64> {
        (1..=self.members.len() as u64).filter(|number| self[*number].is_running()).collect()
    }

    pub fn others(&self, number: u64) -> Vec<u64> {
        self.running().into_iter().filter(|other| *other != number).collect()
    }

    /// Waits until one member leads and all running members follow it.
    #[track_caller]
    pub fn leader(&self) -> u64 {
        self.leader_of(&self.running())
    }

    /// Waits until one of these members leads and the others follow it.
    #[track_caller]
    pub fn leader_of(&self, numbers: &[u64]) -> u64 {
        let members: Vec<_> = numbers.iter().map(|number| &self[*number]).collect();
        numbers[until(&format!("members {numbers:?} agree on a leader"), || agreed(&members)).0]
    }

    /// Returns a running member that does not lead.
    #[track_caller]
    pub fn follower(&self) -> u64 {
        self.others(self.leader())[0]
    }

    /// Makes a member the leader, and waits until all running members know it. Returns its term.
    #[track_caller]
    pub fn lead(&self, number: u64) -> u64 {
        lead(&self.members, &self[number])
    }

    /// Runs `ask` while a member leads. Repeats it if a busy machine has caused an election meanwhile.
    pub fn while_leading<T>(&self, number: u64, mut ask: impl FnMut() -> T) -> T {
        until("a term without an election", || {
            let (term, answer) = (self.lead(number), ask());
            (self.lead(number) == term).then_some(answer)
        })
    }
}

impl<M> Index<u64> for Cluster<M> {
    type Output = M;

    fn index(&self, number: u64) -> &M {
        &self.members[usize::try_from(number - 1).unwrap()]
    }
}

impl<M> IndexMut<u64> for Cluster<M> {
    fn index_mut(&mut self, number: u64) -> &mut M {
        &mut self.members[usize::try_from(number - 1).unwrap()]
    }
}

/// Does what [`Cluster::lead`] does, for members without a cluster.
#[track_caller]
pub fn lead<'a, M: Member>(members: impl IntoIterator<Item = &'a M>, next: &'a M) -> u64 {
    let running: Vec<_> = members.into_iter().filter(|member| member.is_running()).collect();
    let id = until("the next leader answers", || next.view()).id;
    until("the leader moves", || {
        let (at, leader) = agreed(&running)?;
        if leader.id != id {
            running[at].hand_over(id);
        }
        (leader.id == id).then_some(leader.term)
    })
}

/// Returns the position and the view of the leader, if all these members follow it in its term.
fn agreed<M: Member>(members: &[&M]) -> Option<(usize, View)> {
    let views: Vec<View> = members.iter().map(|member| member.view()).collect::<Option<_>>()?;
    leader::agreed(&views).ok().map(|at| (at, views[at]))
}
