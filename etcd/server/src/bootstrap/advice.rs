//! Says what an operator can do after the member has ended.
//!
//! Replacing a member destroys its data. So only damage gets that advice.

use super::data_dir::LostLog;
use super::remains::FilesLeft;
use raftwire_consensus::{NodeError, OtherVoter};
use raftwire_storage::snap::SnapError;
use raftwire_storage::wal::WalError;
use std::io::ErrorKind;

/// The advice for the only voter of a log, if its cluster has other voters.
pub(super) const OTHER_VOTER: &str = "The data directory is an older copy, a restored backup, or was \
    created while the others were away. Keep it, because it may have writes that they lack. If the \
    others have a quorum, remove this member from the cluster, and add a new one with an empty data \
    directory. To go on with this directory instead, stop the other members for good. See docs/damage.md";

/// The advice for a member whose committed entries the leader lacks.
const CONFLICT: &str = "This member has committed entries that the others lack, because some of them \
    have lost data. Keep the data directory: it may have the only copy of acknowledged writes. To \
    save them, start a copy of it with --force-new-cluster at other ports, and read the keys there. \
    Only then replace this member. See docs/damage.md";

/// Returns the error as one text with its advice. `is_alone` says whether the cluster has no other
/// voter, if that is known.
pub(super) fn with_advice(error: &NodeError, is_alone: Option<bool>, remains: FilesLeft) -> String {
    if let NodeError::State(error) = error
        && error.get_ref().is_some_and(|cause| cause.is::<OtherVoter>())
    {
        return format!("{error}. {OTHER_VOTER}");
    }
    let has_database = matches!(remains, FilesLeft::IntactDatabase | FilesLeft::UncheckedDatabase);
    let advice = match cause(error) {
        None if matches!(error, NodeError::Conflict { .. }) => CONFLICT,
        // All members have this entry, so a new member would end too.
        None if matches!(error, NodeError::Change { .. }) => {
            "Keep the data directory, and run the program that wrote the entry"
        }
        // The text of a refusal has its own advice.
        None | Some(ErrorKind::Unsupported) => return error.to_string(),
        Some(ErrorKind::WouldBlock) => {
            return "the data directory is in use by another process. Stop that process, or choose \
                another --data-dir"
                .to_owned();
        }
        Some(ErrorKind::InvalidData) => match is_alone {
            Some(true) if remains == FilesLeft::WholeLog => {
                "This is the only member, and its log is complete: copy the directory, move the file \
                member/snap/db away, and start again. The member then rebuilds the database. Only if \
                that fails, restore a backup. See docs/damage.md"
            }
            Some(true) if remains == FilesLeft::UnprovenLog => {
                "This is the only member: keep the directory, and restore a backup into a new one \
                (`etcdutl snapshot restore`). No witness covers all of its log, so it may have lost its end. \
                Without a recent backup, start on a copy of the directory without member/snap/db, \
                and check the data. See docs/damage.md"
            }
            Some(true) if has_database && is_in_log(error) => {
                "This is the only member: keep the directory, and restore a backup into a new one \
                (`etcdutl snapshot restore`). Without a recent backup, give that command the file \
                member/snap/db and --skip-hash-check, with --name, --initial-cluster and \
                --initial-advertise-peer-urls. The last writes may then be lost. See docs/damage.md"
            }
            Some(true) => {
                "This is the only member: keep the directory, and restore a backup into a new one \
                (`etcdutl snapshot restore`). First read 'Going on after a loss' in docs/operating.md, \
                because the directory may have newer writes that you can save"
            }
            Some(false) => {
                "If the other members have a quorum, remove this member from the cluster, and add a new \
                one with an empty data directory. Otherwise keep the directory, which may have the only \
                copy of some writes, and see docs/damage.md before you restore a backup"
            }
            None => {
                "Keep the directory, and restore a backup into a new one (`etcdutl snapshot restore`). \
                But if other members have a quorum, remove this member from the cluster, and add a new one"
            }
        },
        Some(ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => {
            "The disk is full. Make room without touching the data directory, and start again"
        }
        Some(ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem) if is_in_log(error) => {
            "Let this user read and write the data directory and the log (--data-dir, --wal-dir), and start again"
        }
        Some(ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem) => {
            "Let this user read and write the data directory (--data-dir), and start again"
        }
        Some(_) => {
            "Keep the data directory. Check --data-dir, the disk and the limits, and start again"
        }
    };
    let warning = match remains {
        FilesLeft::DamagedDatabase => {
            "The file member/snap/db is damaged too. Do not restore from it, because `etcdutl` \
            would hide the damage. "
        }
        FilesLeft::UncheckedDatabase if is_in_log(error) => {
            "The file member/snap/db has no checksums, so damage to it would go unnoticed. "
        }
        _ => "",
    };
    format!("{error}. {warning}{advice}")
}

fn is_in_log(error: &NodeError) -> bool {
    match error {
        // Other errors of this kind may mean an intact database that is too old, or of another cluster.
        NodeError::OpenState(error) => {
            matches!(error.get_ref(), Some(cause) if cause.is::<LostLog>())
        }
        _ => matches!(error, NodeError::Wal(_) | NodeError::EntriesLost { .. }),
    }
}

/// Returns the kind of a fault of the data directory. `InvalidData` is lost or damaged data.
pub(super) fn cause(error: &NodeError) -> Option<ErrorKind> {
    Some(match error {
        NodeError::OpenState(error) | NodeError::State(error) => error.kind(),
        NodeError::Wal(WalError::Disk(error) | WalError::Failed(error)) => error.kind(),
        NodeError::Snap(SnapError::Disk(error)) => error.kind(),
        NodeError::Wal(WalError::Locked { .. } | WalError::Exists { .. }) => ErrorKind::WouldBlock,
        NodeError::Wal(_)
        | NodeError::Snap(_)
        | NodeError::NoSnapshot
        | NodeError::EntriesLost { .. }
        | NodeError::Raft(_) => ErrorKind::InvalidData,
        NodeError::Config(_)
        | NodeError::OtherMember { .. }
        | NodeError::Conflict { .. }
        | NodeError::Gap { .. }
        | NodeError::Change { .. }
        | NodeError::Panicked(_)
        | NodeError::Transport(_)
        | NodeError::Thread(_)
        | NodeError::Removed(_) => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io;

    #[test]
    fn only_damage_gets_the_advice_to_give_up_data() {
        use ErrorKind::{
            NotADirectory, Other, OutOfMemory, PermissionDenied, StorageFull, WouldBlock,
        };
        for kind in [WouldBlock, PermissionDenied, StorageFull, NotADirectory, OutOfMemory, Other] {
            for is_alone in [None, Some(false), Some(true)] {
                let error = NodeError::OpenState(io::Error::from(kind));
                let text = with_advice(&error, is_alone, FilesLeft::Unknown);
                assert!(!text.contains("remove") && !text.contains("restore"), "{text}");
            }
        }
    }

    #[test]
    fn the_only_member_is_never_to_be_removed() {
        let lost = NodeError::EntriesLost { first: 1, last: 2 };
        let [alone, one_of_many] =
            [true, false].map(|is_alone| with_advice(&lost, Some(is_alone), FilesLeft::Unknown));
        assert!(alone.contains("restore a backup") && !alone.contains("remove"), "{alone}");
        assert!(one_of_many.contains("remove this member"), "{one_of_many}");
        // The other members may all be learners.
        assert!(one_of_many.contains("Otherwise keep the directory"), "{one_of_many}");
    }

    #[test]
    fn the_advice_for_a_lost_log_says_what_is_known_of_the_database() {
        let lost = NodeError::EntriesLost { first: 1, last: 2 };
        assert!(!with_advice(&lost, Some(true), FilesLeft::Unknown).contains("--skip-hash-check"));
        for is_alone in [None, Some(false), Some(true)] {
            assert!(
                with_advice(&lost, is_alone, FilesLeft::DamagedDatabase).contains("damaged too")
            );
            let text = with_advice(&lost, is_alone, FilesLeft::UncheckedDatabase);
            assert!(text.contains("no checksums"), "{text}");
        }
    }

    #[test]
    fn a_database_is_offered_only_if_the_log_is_at_fault() {
        let lost = io::Error::new(ErrorKind::InvalidData, LostLog("no log".to_owned()));
        let foreign = io::Error::new(ErrorKind::InvalidData, "of another cluster");
        for (error, is_offered) in [(lost, true), (foreign, false)] {
            let error = NodeError::OpenState(error);
            let text = with_advice(&error, Some(true), FilesLeft::UncheckedDatabase);
            assert_eq!(text.contains("--skip-hash-check"), is_offered, "{text}");
            assert_eq!(text.contains("no checksums"), is_offered, "{text}");
        }
    }
}
