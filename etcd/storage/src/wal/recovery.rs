//! Decides what the reader does where it finds no intact record.
//!
//! | fault | last segment | a sector of the frame is all zero | action |
//! |---|---|---|---|
//! | `None`: the end of the file, or a length of 0 | no | any | `NextSegment` |
//! | `None` | yes | any | `End` |
//! | `Overrun` | yes | any | `Torn` |
//! | `Protobuf`, `Crc` | yes | yes | `Torn` |
//! | `Protobuf`, `Crc` | yes | no | `Refuse` |
//! | `Overrun`, `Protobuf`, `Crc` | no | any | `Refuse` |
//! | `Chain` | any | any | `Refuse` |
//!
//! A test checks that each case has exactly one row, and that the code agrees with it.
//!
//! `replay.rs` checks the contents of intact records. After `End` and `Torn`, `loss.rs` looks for a proof that the log went on.

use super::error::CorruptionKind::{self, Crc, Overrun, Protobuf};

#[derive(Debug)]
pub(super) enum Action {
    NextSegment,
    /// The log ends here.
    End,
    /// The log ends here, with a record that a crash has left incomplete.
    Torn(CorruptionKind),
    Refuse(CorruptionKind),
}

/// A crash can leave only the last batch incomplete, and what it has not written is zero.
pub(super) const fn decide(
    fault: Option<CorruptionKind>,
    is_last: bool,
    has_unwritten_sector: bool,
) -> Action {
    match (fault, is_last, has_unwritten_sector) {
        (None, false, _) => Action::NextSegment,
        (None, true, _) => Action::End,
        (Some(kind @ Overrun { .. }), true, _) => Action::Torn(kind),
        (Some(kind @ (Protobuf | Crc { .. })), true, true) => Action::Torn(kind),
        (Some(kind), _, _) => Action::Refuse(kind),
    }
}

#[test]
fn each_case_has_exactly_one_row_of_the_table() {
    let rows = include_str!("recovery.rs").lines().filter(|line| line.starts_with("//! | `"));
    let rows: Vec<Vec<_>> =
        rows.map(|row| row.split('|').skip(1).map(str::trim).collect()).collect();
    let fits = |cell: &str, is_set| cell == "any" || cell == if is_set { "yes" } else { "no" };
    let (stored, computed) = (1, 2);
    for (name, fault) in [
        ("`None`", None),
        ("`Overrun`", Some(Overrun { frame: 9, rest: 8 })),
        ("`Protobuf`", Some(Protobuf)),
        ("`Crc`", Some(Crc { stored, computed })),
        ("`Chain`", Some(CorruptionKind::Chain { stored, computed })),
    ] {
        for (is_last, is_zero) in [(false, false), (false, true), (true, false), (true, true)] {
            let is_case = |row: &&Vec<&str>| {
                row[0].contains(name) && fits(row[1], is_last) && fits(row[2], is_zero)
            };
            let listed: Vec<_> =
                rows.iter().filter(is_case).map(|row| row[3].trim_matches('`')).collect();
            let action = format!("{:?}", decide(fault, is_last, is_zero));
            let action = action.split('(').next().unwrap();
            assert_eq!(listed, [action], "{name}, last: {is_last}, zero: {is_zero}");
        }
    }
}
