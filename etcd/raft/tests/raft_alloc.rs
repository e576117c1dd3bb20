//! In steady state, a commit allocates nothing.

#![allow(clippy::unwrap_used, reason = "a test fails by a panic")]

#[path = "../../../tests/support/counting.rs"]
mod counting;
#[path = "support/group.rs"]
mod group;

use raftwire::raftpb::Entry;

fn main() {
    for (entries, bytes) in [(1, 256), (256, 256), (16, 64 << 10), (4, 1 << 20)] {
        let mut group = group::Group::new(3, 0);
        let entry = Entry { data: Some(vec![7; bytes].into()), ..Entry::default() };
        let mut count = || {
            let before = counting::allocations();
            for _ in 0..100 {
                group.members[0].propose(std::iter::repeat_n(&entry, entries).cloned()).unwrap();
                group.run(|_| true);
                for member in &mut group.members {
                    member.compact(member.log().applied());
                }
            }
            counting::allocations() - before
        };
        assert!(count() > 0, "the first commits grow the lists");
        assert_eq!(count(), 0, "{entries} entries of {bytes} bytes");
        assert!(group.members[2].log().applied() > 200 * entries as u64);
    }
}
