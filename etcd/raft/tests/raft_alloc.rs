//! In steady state, a commit allocates nothing.

#![allow(clippy::unwrap_used, reason = "a test fails by a panic")]

use raftwire::raftpb::Entry;
use raftwire_testkit::CountingAllocator;
use raftwire_testkit::group::Group;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator::new();

fn main() {
    for (entries, bytes) in [(1, 256), (256, 256), (16, 64 << 10), (4, 1 << 20)] {
        let mut group = Group::new(3, 0);
        let entry = Entry { data: Some(vec![7; bytes].into()), ..Entry::default() };
        let mut count = || {
            let before = ALLOCATOR.allocations();
            for _ in 0..100 {
                group.members[0].propose(std::iter::repeat_n(&entry, entries).cloned()).unwrap();
                group.run(|_| true);
                for member in &mut group.members {
                    member.compact(member.log().applied());
                }
            }
            ALLOCATOR.allocations() - before
        };
        assert!(count() > 0, "the first commits grow the lists");
        assert_eq!(count(), 0, "{entries} entries of {bytes} bytes");
        assert!(group.members[2].log().applied() > 200 * entries as u64);
    }
}
