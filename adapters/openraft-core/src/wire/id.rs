//! The id that a node has in the transport.

use raftwire::MemberId;
use std::any::Any;
use std::fmt::{Debug, Display};

/// The id of a node. It is implemented for every type that openraft accepts as an id.
pub trait NodeId: Clone + Ord + Debug + Display + Send + Sync + 'static {}

impl<I: Clone + Ord + Debug + Display + Send + Sync + 'static> NodeId for I {}

/// The transport has no member 0, so node 0 is member `u64::MAX`. This function is its own inverse.
#[must_use]
pub(crate) const fn member_id(node: u64) -> MemberId {
    MemberId(match node {
        0 => u64::MAX,
        u64::MAX => 0,
        _ => node,
    })
}

/// Returns the id that a node has in the transport, for any type of id.
///
/// An id that is displayed as a `u64` keeps that number, except that node 0 is member `u64::MAX`. Any other id becomes a hash
/// of its text. A host refuses a node that would be the same member as another node, and names both.
#[must_use]
pub fn member_of<I: Display + ?Sized>(node: &I) -> MemberId {
    let text = node.to_string();
    if let Some(number) = text.parse().ok().filter(|number: &u64| number.to_string() == text) {
        return member_id(number);
    }
    // FNV-1a. All nodes must compute the same hash, whichever compiler has built them.
    let step = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
    MemberId(text.bytes().fold(0xcbf2_9ce4_8422_2325, step).max(1))
}

/// Does the same as [`member_of`], and allocates nothing for a number.
pub(crate) fn member<I: NodeId>(node: &I) -> MemberId {
    to_number(node).map_or_else(|| member_of(node), member_id)
}

macro_rules! numbers {
    ($($number:ty),*) => {
        /// Returns the id if its type fits into the fields of a raft message.
        pub(crate) fn to_number<I: Any>(node: &I) -> Option<u64> {
            let node: &dyn Any = node;
            None$(.or_else(|| u64::try_from(*node.downcast_ref::<$number>()?).ok()))*
        }

        /// Returns `None` for other types of ids, and if the number is too large for the type.
        pub(crate) fn from_number<I: Any>(number: u64) -> Option<I> {
            let mut node = None::<I>;
            $(if let Some(node) = (&mut node as &mut dyn Any).downcast_mut() {
                *node = <$number>::try_from(number).ok();
            })*
            node
        }
    };
}

numbers!(u64, u32, u16, u8, usize);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_the_same_member_in_every_build() {
        assert_eq!([member(&7u8), member(&7u128), member_of("7")], [MemberId(7); 3]);
        assert_eq!([member(&0u32), member(&0i64)], [MemberId(u64::MAX); 2]);
        assert_eq!(member_of("a"), MemberId(0xaf63_dc4c_8601_ec8c));
        for other in ["07", "+7", "18446744073709551623"] {
            assert_ne!(member_of(other), MemberId(7));
        }
    }

    #[test]
    fn a_number_that_does_not_fit_is_no_id() {
        assert_eq!((from_number::<u8>(255), from_number::<u8>(256)), (Some(255), None));
    }
}
