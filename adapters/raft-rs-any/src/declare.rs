//! Connects this crate with the application's build of raft-rs. No other file names an item of raft-rs.

use crate::{Input, WireMessage};
use bytes::Bytes;
use raftwire::MemberId;
use raftwire::raftpb::Head;
use std::fmt::Debug;

/// A build of raft-rs. Implement it only with [`declare_raft!`](crate::declare_raft).
pub trait RaftCrate: Clone + Debug + Send + Sync + 'static {
    /// Its `eraftpb::Message`.
    type Message: Default + Send + 'static;
    /// Its `eraftpb::Entry`.
    type Entry;
    /// Its `SnapshotStatus`.
    type SnapshotStatus: Debug + Send + Sync + 'static;
    /// Its `Error`.
    type Error;

    /// Converts a message for the transport. It copies no payload.
    fn to_wire(message: Self::Message) -> WireMessage;

    /// Converts a message for raft-rs. It copies the payloads if they are of the type `Vec<u8>`.
    fn from_wire(message: WireMessage) -> Self::Message;

    /// Keeps a list of entries for [`from_wire`](Self::from_wire), which then allocates none. Any thread may call this.
    ///
    /// With an [`unmodified`](crate::declare_raft#an-unmodified-raft-rs) raft-rs, [`Input::apply`] does it for received appends.
    /// Otherwise pass lists that you no longer need, such as that of `take_committed_entries`.
    fn recycle(entries: Vec<Self::Entry>);

    #[doc(hidden)]
    fn head(message: &Self::Message) -> Head;

    #[doc(hidden)]
    fn snapshot_status(has_arrived: bool) -> Self::SnapshotStatus;
}

/// Says that `N` is a `RawNode` of this build. Implement it only with [`declare_raft!`](crate::declare_raft).
#[diagnostic::on_unimplemented(
    message = "`{N}` is not a `RawNode` of the crate that `{Self}` names"
)]
pub trait Drives<N>: RaftCrate {
    /// Calls `RawNode::step`. With an [`unmodified`](crate::declare_raft#an-unmodified-raft-rs) raft-rs, this also
    /// [recycles](RaftCrate::recycle) the list of entries of a leader's append.
    ///
    /// In a message that you make for your own node, such as a proposal, leave `to` at 0.
    ///
    /// # Errors
    ///
    /// The node has ignored the message, and goes on.
    /// A message for another replica, such as an earlier one on this host, fails with `StepPeerNotFound`.
    ///
    /// A proposal from another node fails with `ProposalDropped` if this node is not the leader. raft-rs would forward the
    /// proposal to the new leader, even if it is several seconds old. The old write could then overwrite a newer one.
    fn step(node: &mut N, message: Self::Message) -> Result<(), Self::Error>;

    #[doc(hidden)]
    fn apply(input: Input<Self>, node: &mut N) -> Result<(), Self::Error>;

    /// Whether the appends to `follower` may wait, because the quorum has committed entries without it.
    #[doc(hidden)]
    fn is_straggler(node: &N, follower: u64) -> bool;
}

/// Declares a type that stands for your build of raft-rs, as the parameter of [`Network`](crate::Network).
///
/// Pass the name of the new type, the path of the crate, and its codec: `prost` or `protobuf`.
/// The version of prost does not matter. `protobuf` means rust-protobuf 2.
///
/// ```
/// raftwire_raft_rs_any::declare_raft!(pub MyRaft = raft, protobuf);
/// ```
///
/// The messages must have the fields and types of raft-rs 0.7. Otherwise the macro does not compile, so nothing
/// is lost on the way:
///
/// | the compiler says | cause |
/// |---|---|
/// | missing field, or no field, `unknown_fields` | the crate has the other codec |
/// | missing field `x` in initializer | a fork has added a field that raftwire cannot carry |
/// | `MessageType::X` not covered | a fork has added a type that raftwire cannot carry |
///
/// # An unmodified raft-rs
///
/// raft-rs's `step` frees the list of entries of an append. With the word `unmodified`, a follower passes its leader's
/// appends directly to `handle_append_entries`, and keeps the list. That saves one allocation for each append.
/// Leave the word out if your fork has changed what `step` does with an append.
///
/// ```
/// raftwire_raft_rs_any::declare_raft!(pub MyRaft = raft, protobuf, unmodified);
/// ```
#[macro_export]
macro_rules! declare_raft {
    ($visibility:vis $name:ident = $raft:path, prost $(, $step:ident)? $(,)?) => {
        $crate::__declare_raft!($visibility $name, $raft, [], [$($step)?]);
    };
    ($visibility:vis $name:ident = $raft:path, protobuf $(, $step:ident)? $(,)?) => {
        $crate::__declare_raft!($visibility $name, $raft, [unknown_fields cached_size], [$($step)?]);
    };
    ($($other:tt)*) => {
        ::core::compile_error!(
            "write `declare_raft!(MyRaft = raft, prost)` or `declare_raft!(MyRaft = raft, protobuf)`"
        );
    };
}

/// `$own` are the fields that the codec adds to each struct.
#[doc(hidden)]
#[macro_export]
macro_rules! __declare_raft {
    ($visibility:vis $name:ident, $raft:path, [$($own:ident)*], [$($step:ident)?]) => {
        /// Stands for a build of raft-rs, as the parameter of raftwire's `Network`.
        #[derive(Clone, Copy, Debug)]
        $visibility enum $name {}

        const _: () = {
            // The prefixes keep these names apart from `$name` and `$raft`.
            use $crate::__private as __adapter;
            use $crate::raftwire::raftpb as __wire;
            use $raft as __raft;
            use __raft::eraftpb as __pb;

            $crate::__variants!(MESSAGE_TYPES: MessageType in __pb:
                MsgHup MsgBeat MsgPropose MsgAppend MsgAppendResponse MsgRequestVote MsgRequestVoteResponse
                MsgSnapshot MsgHeartbeat MsgHeartbeatResponse MsgUnreachable MsgSnapStatus MsgCheckQuorum
                MsgTransferLeader MsgTimeoutNow MsgReadIndex MsgReadIndexResp MsgRequestPreVote
                MsgRequestPreVoteResponse);
            $crate::__variants!(ENTRY_TYPES: EntryType in __pb: EntryNormal EntryConfChange EntryConfChangeV2);

            static __LISTS: $crate::raftwire::buf::VecPool<__pb::Entry> = $crate::raftwire::buf::VecPool::new();

            impl $crate::RaftCrate for $name {
                type Message = __pb::Message;
                type Entry = __pb::Entry;
                type SnapshotStatus = __raft::SnapshotStatus;
                type Error = __raft::Error;

                #[inline(always)]
                fn to_wire(mut message: __pb::Message) -> $crate::WireMessage {
                    let fields = __adapter::Fields {
                        head: <Self as $crate::RaftCrate>::head(&message),
                        extras: __wire::Extras {
                            request_snapshot: message.request_snapshot,
                            deprecated_priority: message.deprecated_priority,
                            commit_term: message.commit_term,
                            priority: message.priority,
                        },
                        context: __adapter::Payload::into_wire(message.context),
                        snapshot: message.snapshot.take().map(|it| snapshot_to_wire(it).into()),
                    };
                    let entries = message.entries.into_iter().map(|entry| __adapter::WireEntry {
                        entry_type: __wire::EntryType(entry.entry_type as _),
                        term: entry.term,
                        index: entry.index,
                        data: __adapter::Payload::into_wire(entry.data),
                        context: __adapter::Payload::into_wire(entry.context),
                        sync_log: entry.sync_log,
                    });
                    $crate::WireMessage::join(fields, entries)
                }

                // No struct here ends with `..`, so a further field of a fork does not compile.
                #[inline(always)]
                fn from_wire(mut message: $crate::WireMessage) -> __pb::Message {
                    let (__adapter::Fields { head, extras, context, snapshot }, entries) = message.split();
                    let mut list = if entries.len() == 0 { Vec::new() } else { __LISTS.take(entries.len()) };
                    list.extend(entries.map(|entry| __pb::Entry {
                        entry_type: __adapter::variant(ENTRY_TYPES, entry.entry_type.0),
                        term: entry.term,
                        index: entry.index,
                        data: __adapter::Payload::from_wire(entry.data),
                        context: __adapter::Payload::from_wire(entry.context),
                        sync_log: entry.sync_log,
                        $($own: Default::default(),)*
                    }));
                    __pb::Message {
                        msg_type: __adapter::variant(MESSAGE_TYPES, head.message_type.0),
                        to: head.to.0,
                        from: head.from.0,
                        term: head.term,
                        log_term: head.log_term,
                        index: head.index,
                        entries: list.into(),
                        commit: head.commit,
                        commit_term: extras.commit_term,
                        snapshot: snapshot.map(|it| snapshot_from_wire(*it)).into(),
                        request_snapshot: extras.request_snapshot,
                        reject: head.reject,
                        reject_hint: head.reject_hint,
                        context: __adapter::Payload::from_wire(context),
                        deprecated_priority: extras.deprecated_priority,
                        priority: extras.priority,
                        $($own: Default::default(),)*
                    }
                }

                fn recycle(entries: Vec<__pb::Entry>) {
                    __LISTS.put(entries);
                }

                #[inline]
                fn head(message: &__pb::Message) -> __wire::Head {
                    __wire::Head {
                        message_type: __wire::MessageType(message.msg_type as _),
                        to: $crate::MemberId(message.to),
                        from: $crate::MemberId(message.from),
                        term: message.term,
                        log_term: message.log_term,
                        index: message.index,
                        commit: message.commit,
                        reject: message.reject,
                        reject_hint: message.reject_hint,
                        vote: $crate::MemberId(0),
                    }
                }

                fn snapshot_status(has_arrived: bool) -> __raft::SnapshotStatus {
                    if has_arrived { __raft::SnapshotStatus::Finish } else { __raft::SnapshotStatus::Failure }
                }
            }

            impl<__S: __raft::Storage> $crate::Drives<__raft::RawNode<__S>> for $name {
                #[inline(always)]
                fn step(node: &mut __raft::RawNode<__S>, message: __pb::Message) -> __raft::Result<()> {
                    // `to` is 0 in the application's local messages. Only messages from other nodes need these checks.
                    if message.to != 0 {
                        // raft-rs does not check this. A replica would take over the log or vote of its predecessor.
                        if message.to != node.raft.id {
                            return __raft::Result::Err(__raft::Error::StepPeerNotFound);
                        }
                        let is_proposal = message.msg_type as i32 == __pb::MessageType::MsgPropose as i32;
                        if is_proposal && node.raft.state != __raft::StateRole::Leader {
                            return __raft::Result::Err(__raft::Error::ProposalDropped);
                        }
                    }
                    $crate::__step!($($step)? [__raft, node, message])
                }

                #[inline(always)]
                fn apply(input: $crate::Input<Self>, node: &mut __raft::RawNode<__S>) -> __raft::Result<()> {
                    match input {
                        $crate::Input::Message(it) => <Self as $crate::Drives<_>>::step(node, it.into_message())?,
                        $crate::Input::Unreachable(replica) => node.report_unreachable(replica),
                        $crate::Input::Snapshot(replica, status) => node.report_snapshot(replica, status),
                        _ => {}
                    }
                    __raft::Result::Ok(())
                }

                fn is_straggler(node: &__raft::RawNode<__S>, follower: u64) -> bool {
                    node.raft.lead_transferee.is_none()
                        && node.raft.prs().get(follower).is_some_and(|follower| {
                            // raft-rs pauses a follower with too many unanswered appends. Deferring them would make that pause longer.
                            follower.matched < node.raft.raft_log.committed
                                && follower.state == __raft::ProgressState::Replicate
                                && !follower.is_paused()
                        })
                }
            }

            fn snapshot_to_wire(mut snapshot: __pb::Snapshot) -> __wire::Snapshot {
                let mut metadata = snapshot.metadata.take().unwrap_or_default();
                let state = metadata.conf_state.take().unwrap_or_default();
                let conf_state = __wire::ConfState {
                    voters: __adapter::to_members(state.voters),
                    learners: __adapter::to_members(state.learners),
                    voters_outgoing: __adapter::to_members(state.voters_outgoing),
                    learners_next: __adapter::to_members(state.learners_next),
                    auto_leave: state.auto_leave,
                };
                __wire::Snapshot {
                    data: __adapter::Payload::into_wire(snapshot.data),
                    metadata: __wire::SnapshotMetadata { conf_state, index: metadata.index, term: metadata.term },
                }
            }

            fn snapshot_from_wire(snapshot: __wire::Snapshot) -> __pb::Snapshot {
                let __wire::SnapshotMetadata { conf_state: state, index, term } = snapshot.metadata;
                let state = __pb::ConfState {
                    voters: __adapter::from_members(state.voters),
                    learners: __adapter::from_members(state.learners),
                    voters_outgoing: __adapter::from_members(state.voters_outgoing),
                    learners_next: __adapter::from_members(state.learners_next),
                    auto_leave: state.auto_leave,
                    $($own: Default::default(),)*
                };
                let conf_state = Some(state).into();
                let metadata = __pb::SnapshotMetadata { conf_state, index, term, $($own: Default::default(),)* };
                __pb::Snapshot {
                    data: __adapter::Payload::from_wire(snapshot.data),
                    metadata: Some(metadata).into(),
                    $($own: Default::default(),)*
                }
            }
        };
    };
}

/// The body of `Drives::step`.
#[doc(hidden)]
#[macro_export]
macro_rules! __step {
    ([$raft:ident, $node:ident, $message:ident]) => {
        $node.step($message)
    };
    (unmodified [$raft:ident, $node:ident, $message:ident]) => {{
        let raft = &mut $node.raft;
        if $message.msg_type as i32 != $raft::eraftpb::MessageType::MsgAppend as i32
            || raft.state != $raft::StateRole::Follower
            || ($message.from, $message.term) != (raft.leader_id, raft.term)
        {
            return $node.step($message);
        }
        // `step` does exactly this with such a message, but then frees its list.
        raft.election_elapsed = 0;
        raft.handle_append_entries(&$message);
        <Self as $crate::RaftCrate>::recycle($message.entries.into());
        $raft::Result::Ok(())
    }};
    ($($other:tt)*) => {
        ::core::compile_error!("only the word `unmodified` may follow the codec")
    };
}

/// Lists the variants of an enum. It compiles only if they are complete, and numbered from 0 on.
#[doc(hidden)]
#[macro_export]
macro_rules! __variants {
    ($list:ident: $type:ident in $module:ident: $($variant:ident)*) => {
        const $list: &[$module::$type] = &[$($module::$type::$variant),*];
        let mut number = 0;
        while number < $list.len() {
            match $list[number] {
                $($module::$type::$variant)|* => ::core::assert!(
                    $list[number] as usize == number,
                    "this fork numbers its types of messages or entries differently from raft-rs 0.7",
                ),
            }
            number += 1;
        }
    };
}

/// Returns the value of an enum's field: the variant itself, or an `i32` with prost.
///
/// The decoders refuse numbers without a variant.
#[doc(hidden)]
pub fn variant<E: Copy + Default + Into<F>, F>(variants: &[E], number: i32) -> F {
    usize::try_from(number).ok().and_then(|at| variants.get(at)).copied().unwrap_or_default().into()
}

/// The type of a field of bytes. raft-rs does not distinguish an empty field from an absent one.
#[doc(hidden)]
pub trait Payload: Into<Bytes> {
    #[inline]
    fn into_wire(self) -> Option<Bytes> {
        Some(self.into()).filter(|bytes| !bytes.is_empty())
    }

    fn from_wire(bytes: Option<Bytes>) -> Self;
}

impl Payload for Bytes {
    #[inline]
    fn from_wire(bytes: Option<Bytes>) -> Self {
        bytes.unwrap_or_default()
    }
}

impl Payload for Vec<u8> {
    #[inline]
    fn from_wire(bytes: Option<Bytes>) -> Self {
        // `Vec::from` may take over a whole block for a few bytes.
        bytes.as_deref().unwrap_or_default().to_vec()
    }
}

#[doc(hidden)]
pub fn to_members(ids: Vec<u64>) -> Vec<MemberId> {
    ids.into_iter().map(MemberId).collect()
}

#[doc(hidden)]
pub fn from_members(ids: Vec<MemberId>) -> Vec<u64> {
    ids.into_iter().map(|id| id.0).collect()
}
