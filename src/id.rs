//! The ids of members, clusters and groups.
//!
//! They are displayed like in etcd: as lower-case hex without prefix or padding.
//!
//! The caller chooses the ids. This crate does not derive them from names or URLs, as etcd does.

use std::fmt;
use std::str::FromStr;

/// The text is not an id: it is empty, not hex, or has more than 64 bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct IdError;

impl fmt::Display for IdError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not a hexadecimal number of at most 64 bits")
    }
}

impl std::error::Error for IdError {}

macro_rules! id {
    ($(#[$meta:meta])* $name:ident) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[allow(clippy::exhaustive_structs, reason = "a number")]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::LowerHex::fmt(&self.0, f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!(stringify!($name), "({:x})"), self.0)
            }
        }

        impl From<u64> for $name {
            fn from(id: u64) -> Self {
                Self(id)
            }
        }

        impl FromStr for $name {
            type Err = IdError;

            /// Parses hex digits of either case. Leading zeros are allowed.
            fn from_str(text: &str) -> Result<Self, IdError> {
                // `from_str_radix` would accept a sign.
                if !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
                    return Err(IdError);
                }
                u64::from_str_radix(text, 16).map(Self).map_err(|_| IdError)
            }
        }
    };
}

id! {
    /// The id of a member. 0 means no member.
    ///
    /// ```
    /// use raftwire::MemberId;
    ///
    /// assert_eq!("8211f1d0f64f3269".parse(), Ok(MemberId(0x8211_f1d0_f64f_3269)));
    /// assert_eq!(MemberId(26).to_string(), "1a");
    /// ```
    MemberId
}

id! {
    /// The id of a cluster. Members of different clusters do not connect.
    ClusterId
}

id! {
    /// The id of one of many raft groups that share their connections. Without groups, it is 0.
    GroupId
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_what_etcd_parses() {
        for (text, id) in [("1", 1), ("0", 0), ("00aB", 0xab), ("ffffffffffffffff", u64::MAX)] {
            assert_eq!(text.parse(), Ok(MemberId(id)), "{text}");
        }
        for text in ["", "0x1", "-1", "+1", " 1", "g", "10000000000000000"] {
            assert_eq!(text.parse::<MemberId>(), Err(IdError), "{text}");
        }
    }
}
