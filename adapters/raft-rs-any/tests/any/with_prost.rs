//! Stands in for raft-rs with `prost-codec`, which the workspace cannot have. `other_build.rs` tests the real one.

pub(crate) use raft::{Error, ProgressState, Result, SnapshotStatus, StateRole, Storage};
use std::ops::{Deref, DerefMut};

pub(crate) struct RawNode<S: Storage>(pub raft::RawNode<S>);

impl<S: Storage> RawNode<S> {
    pub(crate) fn step(&mut self, message: eraftpb::Message) -> Result<()> {
        self.0.step(protobuf::Message::parse_from_bytes(&prost::Message::encode_to_vec(&message))?)
    }
}

impl<S: Storage> Deref for RawNode<S> {
    type Target = raft::RawNode<S>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<S: Storage> DerefMut for RawNode<S> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

#[allow(clippy::enum_variant_names, reason = "the names are raft-rs's")]
pub(crate) mod eraftpb {
    #[derive(Clone, Copy, Debug, prost::Enumeration)]
    pub(crate) enum EntryType {
        EntryNormal = 0,
        EntryConfChange = 1,
        EntryConfChangeV2 = 2,
    }

    #[derive(Clone, Copy, Debug, prost::Enumeration)]
    pub(crate) enum MessageType {
        MsgHup = 0,
        MsgBeat = 1,
        MsgPropose = 2,
        MsgAppend = 3,
        MsgAppendResponse = 4,
        MsgRequestVote = 5,
        MsgRequestVoteResponse = 6,
        MsgSnapshot = 7,
        MsgHeartbeat = 8,
        MsgHeartbeatResponse = 9,
        MsgUnreachable = 10,
        MsgSnapStatus = 11,
        MsgCheckQuorum = 12,
        MsgTransferLeader = 13,
        MsgTimeoutNow = 14,
        MsgReadIndex = 15,
        MsgReadIndexResp = 16,
        MsgRequestPreVote = 17,
        MsgRequestPreVoteResponse = 18,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Entry {
        #[prost(int32, tag = "1")]
        pub entry_type: i32,
        #[prost(uint64, tag = "2")]
        pub term: u64,
        #[prost(uint64, tag = "3")]
        pub index: u64,
        #[prost(bytes, tag = "4")]
        pub data: Vec<u8>,
        #[prost(bool, tag = "5")]
        pub sync_log: bool,
        #[prost(bytes, tag = "6")]
        pub context: Vec<u8>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Message {
        #[prost(int32, tag = "1")]
        pub msg_type: i32,
        #[prost(uint64, tag = "2")]
        pub to: u64,
        #[prost(uint64, tag = "3")]
        pub from: u64,
        #[prost(uint64, tag = "4")]
        pub term: u64,
        #[prost(uint64, tag = "5")]
        pub log_term: u64,
        #[prost(uint64, tag = "6")]
        pub index: u64,
        #[prost(message, repeated, tag = "7")]
        pub entries: Vec<Entry>,
        #[prost(uint64, tag = "8")]
        pub commit: u64,
        #[prost(message, optional, tag = "9")]
        pub snapshot: Option<Snapshot>,
        #[prost(bool, tag = "10")]
        pub reject: bool,
        #[prost(uint64, tag = "11")]
        pub reject_hint: u64,
        #[prost(bytes, tag = "12")]
        pub context: Vec<u8>,
        #[prost(uint64, tag = "13")]
        pub request_snapshot: u64,
        #[prost(uint64, tag = "14")]
        pub deprecated_priority: u64,
        #[prost(uint64, tag = "15")]
        pub commit_term: u64,
        #[prost(int64, tag = "16")]
        pub priority: i64,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Snapshot {
        #[prost(bytes, tag = "1")]
        pub data: Vec<u8>,
        #[prost(message, optional, tag = "2")]
        pub metadata: Option<SnapshotMetadata>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct SnapshotMetadata {
        #[prost(message, optional, tag = "1")]
        pub conf_state: Option<ConfState>,
        #[prost(uint64, tag = "2")]
        pub index: u64,
        #[prost(uint64, tag = "3")]
        pub term: u64,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct ConfState {
        #[prost(uint64, repeated, tag = "1")]
        pub voters: Vec<u64>,
        #[prost(uint64, repeated, tag = "2")]
        pub learners: Vec<u64>,
        #[prost(uint64, repeated, tag = "3")]
        pub voters_outgoing: Vec<u64>,
        #[prost(uint64, repeated, tag = "4")]
        pub learners_next: Vec<u64>,
        #[prost(bool, tag = "5")]
        pub auto_leave: bool,
    }
}
