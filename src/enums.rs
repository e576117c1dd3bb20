//! The enums of raftpb, with names for the known numbers.
//!
//! They are structs, not Rust enums. A newer peer may send a number that is unknown here, and
//! decoding and encoding must preserve it.
//!
//! The messages that contain them are in `raftpb/types.rs`.
//!
//! Source: raft 3.7.0, `raftpb/raft.proto:6`, `32`, `109` and `144`.

use std::fmt;

macro_rules! open_enum {
    (
        $(#[$meta:meta])*
        $type:ident { $( $(#[$variant_meta:meta])* $constant:ident = $number:literal, $name:literal; )* }
    ) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $type(pub i32);

        impl $type {
            $( $(#[$variant_meta])* pub const $constant: Self = Self($number); )*

            /// Returns etcd's name of this number, or `None` if the number is unknown.
            #[must_use]
            pub const fn name(self) -> Option<&'static str> {
                match self.0 {
                    $( $number => Some($name), )*
                    _ => None,
                }
            }

            /// Returns the number with this name in etcd.
            #[must_use]
            pub fn from_name(name: &str) -> Option<Self> {
                match name {
                    $( $name => Some(Self::$constant), )*
                    _ => None,
                }
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                match self.name() {
                    Some(name) => f.write_str(name),
                    None => fmt::Display::fmt(&self.0, f),
                }
            }
        }

        impl fmt::Debug for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }
    };
}

open_enum! {
    /// The type of a message.
    MessageType {
        /// Local: start an election.
        HUP = 0, "MsgHup";
        /// Local: send heartbeats.
        BEAT = 1, "MsgBeat";
        /// A proposal, forwarded to the leader.
        PROP = 2, "MsgProp";
        /// Entries to append: the only type the `msgappv2` stream carries.
        APP = 3, "MsgApp";
        /// The answer to `MsgApp`.
        APP_RESP = 4, "MsgAppResp";
        /// A candidate's request for a vote.
        VOTE = 5, "MsgVote";
        /// The answer to `MsgVote`.
        VOTE_RESP = 6, "MsgVoteResp";
        /// A snapshot.
        SNAP = 7, "MsgSnap";
        /// A leader's heartbeat. From member 0 to member 0, it is a link heartbeat.
        HEARTBEAT = 8, "MsgHeartbeat";
        /// The answer to `MsgHeartbeat`.
        HEARTBEAT_RESP = 9, "MsgHeartbeatResp";
        /// Local: a member is unreachable.
        UNREACHABLE = 10, "MsgUnreachable";
        /// Local: whether a snapshot was sent.
        SNAP_STATUS = 11, "MsgSnapStatus";
        /// Local: the leader checks that it has a quorum.
        CHECK_QUORUM = 12, "MsgCheckQuorum";
        /// A request to transfer the leadership.
        TRANSFER_LEADER = 13, "MsgTransferLeader";
        /// Tells a member to start an election at once.
        TIMEOUT_NOW = 14, "MsgTimeoutNow";
        /// A request for the commit index, for a linearizable read.
        READ_INDEX = 15, "MsgReadIndex";
        /// The answer to `MsgReadIndex`.
        READ_INDEX_RESP = 16, "MsgReadIndexResp";
        /// A candidate's request for a vote before it increases its term.
        PRE_VOTE = 17, "MsgPreVote";
        /// The answer to `MsgPreVote`.
        PRE_VOTE_RESP = 18, "MsgPreVoteResp";
        /// Local: to the append thread (raft 3.6).
        STORAGE_APPEND = 19, "MsgStorageAppend";
        /// Local: from the append thread (raft 3.6).
        STORAGE_APPEND_RESP = 20, "MsgStorageAppendResp";
        /// Local: to the apply thread (raft 3.6).
        STORAGE_APPLY = 21, "MsgStorageApply";
        /// Local: from the apply thread (raft 3.6).
        STORAGE_APPLY_RESP = 22, "MsgStorageApplyResp";
        /// Local: forget the leader (raft 3.6).
        FORGET_LEADER = 23, "MsgForgetLeader";
    }
}

open_enum! {
    /// The type of an entry's data.
    EntryType {
        /// A command for the state machine.
        NORMAL = 0, "EntryNormal";
        /// A `ConfChange`.
        CONF_CHANGE = 1, "EntryConfChange";
        /// A `ConfChangeV2`.
        CONF_CHANGE_V2 = 2, "EntryConfChangeV2";
    }
}

open_enum! {
    /// The type of a membership change. raft-rs numbers them differently: there, 2 adds a learner.
    ConfChangeType {
        /// Adds a voter, or promotes a learner.
        ADD_NODE = 0, "ConfChangeAddNode";
        /// Removes a member.
        REMOVE_NODE = 1, "ConfChangeRemoveNode";
        /// Updates the data of a member. The quorum does not change.
        UPDATE_NODE = 2, "ConfChangeUpdateNode";
        /// Adds a learner.
        ADD_LEARNER_NODE = 3, "ConfChangeAddLearnerNode";
    }
}

open_enum! {
    /// How a membership change uses joint consensus.
    ConfChangeTransition {
        /// Uses joint consensus only if necessary.
        AUTO = 0, "ConfChangeTransitionAuto";
        /// Uses joint consensus, and leaves it automatically.
        JOINT_IMPLICIT = 1, "ConfChangeTransitionJointImplicit";
        /// Uses joint consensus. A separate entry leaves it.
        JOINT_EXPLICIT = 2, "ConfChangeTransitionJointExplicit";
    }
}
