//! Counts what a run has reached. A search fails if it never reaches some kind of a [`counted`] enum.

use super::Shared;
use std::collections::BTreeMap;

static COUNTS: Shared<BTreeMap<&str, u64>> = Shared::new(BTreeMap::new());

pub(crate) trait Counted: Copy {
    /// Returns each kind once. Its fields have their default values.
    fn all() -> Vec<Self>;
    fn name(self) -> &'static str;
}

/// Declares an enum, and implements [`Counted`] for it. A text after `=` replaces the name of a kind.
macro_rules! counted {
    ($(#[$outer:meta])* enum $list:ident {
        $($(#[$inner:meta])* $kind:ident $(($($field:ty),*))? $(= $words:literal)?,)*
    }) => {
        $(#[$outer])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum $list {
            $($(#[$inner])* $kind $(($($field),*))?,)*
        }

        impl $crate::machine::counts::Counted for $list {
            fn all() -> Vec<Self> {
                vec![$(Self::$kind $(($(<$field>::default()),*))?),*]
            }

            fn name(self) -> &'static str {
                match self {
                    $(Self::$kind { .. } => [$($words,)? concat!(stringify!($list), "::", stringify!($kind))][0],)*
                }
            }
        }
    };
}
pub(crate) use counted;

counted! {
    /// A fault of a disk or a link has hit an operation or a packet.
    enum Hit {
        HungDisk,
        DiskError,
        BrokenDisk,
        FullDisk,
        CutLink,
        SlowLink,
        Reset,
        Firewall,
        RestartingProxy,
    }
}

/// Counts a success. An attempt does not count.
pub(crate) fn count(kind: impl Counted) {
    COUNTS.with(|counts| *counts.entry(kind.name()).or_default() += 1);
}

pub(crate) fn count_if(is_reached: bool, kind: impl Counted) {
    if is_reached {
        count(kind);
    }
}

/// Keeps the highest value under a name.
pub(crate) fn peak(name: &'static str, value: usize) {
    COUNTS.with(|counts| {
        let most = counts.entry(name).or_default();
        *most = (value as u64).max(*most);
    });
}

pub(crate) fn take() -> BTreeMap<&'static str, u64> {
    COUNTS.with(std::mem::take)
}
