//! The two ways to send a snapshot. The transport carries a chunk as it carries a whole snapshot.
//! "Chunk" is openraft's word for a part of a snapshot. It does not mean HTTP's chunk here.
//!
//! Each chunk costs a connection and three round trips. So the sender makes its chunks as long as the node allows, and neither
//! side holds one in memory. The receiver cuts a chunk into pieces of `snapshot_max_chunk_size` for openraft.

use crate::client::Client;
use crate::pipe;
use crate::types::{RaftTypes, SnapshotData};
use crate::wire::{self, MetaOf, Nine};
use openraft::error::RaftError;
use openraft::network::RPCOption;
use openraft::raft::InstallSnapshotRequest;
use openraft::{Raft, Snapshot, Vote};
use raftwire::raftpb::Message;
use raftwire::transport::SnapshotBody;
use raftwire_openraft_core::internal::{Ballot, Codec, Fault, Target};
use std::io::{self, Read, SeekFrom};
use std::sync::{Mutex, PoisonError};
use tokio::io::{AsyncRead, AsyncSeek, AsyncSeekExt, AsyncWrite};
use tokio::runtime::Handle;

/// The largest chunk that adapters up to release b50fa996 accept. They hold each chunk in memory.
const CHUNK_BYTES_MAX: u64 = 64 << 20;

/// The values of the field `commit` of a request. Its `index` is the offset of a chunk.
const WHOLE: u64 = 0;
const CHUNK: u64 = 1;
const LAST_CHUNK: u64 = 2;

/// The value of `commit` in the answer of a node that accepts chunks of any length.
pub(crate) const ANY_LENGTH: u64 = 1;

/// The id of the last snapshot, and how many of its bytes were passed to raft.
pub(crate) type Received = Mutex<(String, u64)>;

/// Sends a snapshot that the receiver passes to `Raft::install_snapshot`, in chunks of its `snapshot_max_chunk_size`.
///
/// The data is anything that can read, write and seek, such as `tokio::fs::File` or `Cursor<Vec<u8>>`.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Chunks;

/// Sends a snapshot as one stream, which the receiver passes to `Raft::install_full_snapshot`.
///
/// The data implements [`SnapshotData`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Full;

/// A way to send the snapshots of `C`: [`Chunks`] or [`Full`]. All nodes of a group must use the same one.
#[diagnostic::on_unimplemented(
    note = "for data that cannot read, write and seek, implement `SnapshotData` and call `with_full_snapshots`"
)]
pub trait Snapshots<C: RaftTypes>: Send + Sync + Sized + 'static {
    /// Returns the vote that the node has afterwards.
    #[doc(hidden)]
    fn send(
        client: &Client<C, Self>,
        vote: Vote<C::NodeId>,
        snapshot: Snapshot<C>,
        option: RPCOption,
    ) -> impl Future<Output = Result<Vote<C::NodeId>, Fault<C::NodeId>>> + Send;

    /// Blocks until raft has the data. Returns the vote, or `None` if the sender must begin again.
    #[doc(hidden)]
    fn receive(
        raft: &Raft<C>,
        runtime: &Handle,
        head: (Vote<C::NodeId>, MetaOf<C>, &Message),
        received_and_bytes_max: (&Received, u64),
        reader: &mut dyn Read,
    ) -> io::Result<Option<Vote<C::NodeId>>>;
}

/// Returns the vote of the node, or `None` if it lacks the chunks before this one.
pub(crate) async fn send_chunk<C: RaftTypes>(
    target: &Target<Nine<C>>,
    InstallSnapshotRequest { vote, meta, offset, data, done }: InstallSnapshotRequest<C>,
    option: &RPCOption,
) -> Result<Option<Vote<C::NodeId>>, Fault<C::NodeId>> {
    let body = data.into_body().map_err(|error| target.unreachable(error))?;
    let kind = if done { LAST_CHUNK } else { CHUNK };
    let (Ballot { vote, flag, .. }, _) =
        transfer(target, (&vote, &meta), (kind, offset), body, option).await?;
    Ok(flag.then_some(vote))
}

/// Sends a chunk or a whole snapshot. Returns the answer, and whether the node takes chunks of any length.
async fn transfer<C: RaftTypes>(
    target: &Target<Nine<C>>,
    (vote, meta): (&Vote<C::NodeId>, &MetaOf<C>),
    (kind, offset): (u64, u64),
    body: SnapshotBody,
    option: &RPCOption,
) -> Result<(Ballot<Nine<C>>, bool), Fault<C::NodeId>> {
    let request = target.link.codec.snapshot_request(vote, wire::meta(meta));
    let request = request.map_err(|error| target.unreachable(error))?;
    let request = Message { index: offset, commit: kind, ..request };
    let read = |codec: &Codec<Nine<C>>, answer: &Message| {
        Ok((codec.read_vote_answer(answer)?, answer.commit == ANY_LENGTH))
    };
    let is_refusal =
        |(it, _): &(Ballot<Nine<C>>, bool)| !it.flag || it.vote.leader_id > vote.leader_id;
    target.send_snapshot(request, body, option.hard_ttl(), read, is_refusal).await
}

impl<C> Snapshots<C> for Chunks
where
    C: RaftTypes<SnapshotData: AsyncRead + AsyncWrite + AsyncSeek + Unpin>,
{
    /// Replaces openraft's send loop, which waits for each chunk with a fixed timeout that ignores the link speed.
    async fn send(
        client: &Client<C, Self>,
        vote: Vote<C::NodeId>,
        Snapshot { meta, mut snapshot }: Snapshot<C>,
        option: RPCOption,
    ) -> Result<Vote<C::NodeId>, Fault<C::NodeId>> {
        let target = &client.target;
        let unreadable = |error| target.unreachable(format!("cannot read the snapshot: {error}"));
        let length = snapshot.seek(SeekFrom::End(0)).await.map_err(unreadable)?;
        snapshot.rewind().await.map_err(unreadable)?;
        let (mut offset, mut end) = (0, length.min(CHUNK_BYTES_MAX));
        loop {
            let kind = if end == length { LAST_CHUNK } else { CHUNK };
            let (body, fill) = pipe::body(&mut snapshot, end - offset);
            let (answer, takes_any_length) = tokio::select! {
                biased;
                Err(error) = fill => return Err(unreadable(error)),
                sent = transfer(target, (&vote, &meta), (kind, offset), body, &option) => sent?,
            };
            if !answer.flag {
                return Err(target.broken("the node has lost the snapshot's first chunks"));
            }
            if end == length || answer.vote.leader_id > vote.leader_id {
                return Ok(answer.vote);
            }
            offset = end;
            end = if takes_any_length { length } else { length.min(end + CHUNK_BYTES_MAX) };
        }
    }

    fn receive(
        raft: &Raft<C>,
        runtime: &Handle,
        (vote, meta, request): (Vote<C::NodeId>, MetaOf<C>, &Message),
        (received, bytes_max): (&Received, u64),
        reader: &mut dyn Read,
    ) -> io::Result<Option<Vote<C::NodeId>>> {
        if request.commit == WHOLE {
            return Err(io::Error::other(OTHER_WAY));
        }
        let size = raft.config().snapshot_max_chunk_size.clamp(1, CHUNK_BYTES_MAX);
        let mut offset = request.index;
        loop {
            let data = Vec::receive(&mut (&mut *reader).take(size))?;
            let (end, is_last) =
                (offset.saturating_add(data.len() as u64), (data.len() as u64) < size);
            // Check the offset, because openraft seeks to any offset. A snapshot in memory would grow to that size, or have a gap.
            // An abandoned transfer may still run concurrently with the next one. So hold the lock until raft has received the piece.
            let mut received = received.lock().unwrap_or_else(PoisonError::into_inner);
            if offset > 0 && (received.0 != meta.snapshot_id || offset > received.1) {
                return Ok(None);
            }
            if end > bytes_max {
                let text = format!("the snapshot exceeds database_bytes_max of {bytes_max} bytes");
                return Err(io::Error::other(text));
            }
            let done = is_last && request.commit == LAST_CHUNK;
            let piece = InstallSnapshotRequest {
                vote: vote.clone(),
                meta: meta.clone(),
                offset,
                data,
                done,
            };
            #[allow(deprecated, reason = "only with openraft's feature `generic-snapshot-data`")]
            let own = match runtime.block_on(raft.install_snapshot(piece)) {
                Ok(response) => response.vote,
                Err(RaftError::APIError(_)) => return Ok(None),
                Err(RaftError::Fatal(error)) => return Err(io::Error::other(error)),
            };
            if own.leader_id > vote.leader_id {
                return Ok(Some(own));
            }
            *received = (meta.snapshot_id.clone(), end);
            if is_last {
                return Ok(Some(own));
            }
            offset = end;
        }
    }
}

const OTHER_WAY: &str = "call with_full_snapshots on all nodes of a group, or on none";

impl<C: RaftTypes<SnapshotData: SnapshotData>> Snapshots<C> for Full {
    async fn send(
        client: &Client<C, Self>,
        vote: Vote<C::NodeId>,
        Snapshot { meta, snapshot }: Snapshot<C>,
        option: RPCOption,
    ) -> Result<Vote<C::NodeId>, Fault<C::NodeId>> {
        let target = &client.target;
        let body = snapshot.into_body().map_err(|error| target.unreachable(error))?;
        Ok(transfer(target, (&vote, &meta), (WHOLE, 0), body, &option).await?.0.vote)
    }

    fn receive(
        raft: &Raft<C>,
        runtime: &Handle,
        (vote, meta, request): (Vote<C::NodeId>, MetaOf<C>, &Message),
        _: (&Received, u64),
        reader: &mut dyn Read,
    ) -> io::Result<Option<Vote<C::NodeId>>> {
        if request.commit != WHOLE {
            return Err(io::Error::other(OTHER_WAY));
        }
        let snapshot = Box::new(C::SnapshotData::receive(reader)?);
        // Read to the end of the body. Only that shows that the leader has not failed or canceled the snapshot.
        io::copy(reader, &mut io::sink())?;
        let installed =
            runtime.block_on(raft.install_full_snapshot(vote, Snapshot { meta, snapshot }));
        Ok(Some(installed.map_err(io::Error::other)?.vote))
    }
}
