//! Decides whether the members of a cluster agree on a leader.

/// One member's view of the leader.
#[derive(Clone, Copy, Debug)]
pub struct View {
    /// The id of the member itself.
    pub id: u64,
    pub term: u64,
    /// The id of the leader, or 0.
    pub leader: u64,
}

/// Returns the position of the leader, if all these members follow it in its term.
///
/// # Errors
///
/// Returns why the members do not agree yet.
pub fn agreed(views: &[View]) -> Result<usize, &'static str> {
    if views.array_windows().any(|[a, b]| (a.leader, a.term) != (b.leader, b.term)) {
        return Err("they name different leaders");
    }
    views.iter().position(|view| view.leader == view.id).ok_or("none of them leads")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_members_must_follow_one_of_them_in_one_term() {
        let views = |all: [(u64, u64); 2]| {
            let views = (1..).zip(all).map(|(id, (leader, term))| View { id, term, leader });
            views.collect::<Vec<_>>()
        };
        assert_eq!(agreed(&views([(2, 5), (2, 5)])), Ok(1));
        assert_eq!(agreed(&views([(2, 4), (2, 5)])), Err("they name different leaders"));
        assert_eq!(agreed(&views([(0, 5), (2, 5)])), Err("they name different leaders"));
        assert_eq!(agreed(&views([(3, 5), (3, 5)])), Err("none of them leads"));
        assert_eq!(agreed(&views([(0, 5), (0, 5)])), Err("none of them leads"));
    }
}
