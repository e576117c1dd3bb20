//! The two ways to send a snapshot. The transport carries a chunk as it carries a whole snapshot.
//! "Chunk" is openraft's word for a part of a snapshot. It does not mean HTTP's chunk here.
//!
//! Each chunk costs a connection and three round trips. So the sender puts all data into one chunk, and neither
//! side holds it in memory. The receiver cuts a chunk into pieces of `snapshot_max_chunk_size` for openraft.

use super::types::RaftTypes;
use super::wire::{self, MetaOf, V09};
use crate::client::target::{RpcFailure, Target};
use crate::host::SharedHost;
use crate::traits::SnapshotData;
use crate::wire::STOPPED;
use crate::wire::votes::VoteAnswer;
use futures_util::future::BoxFuture;
use openraft_09::error::RaftError;
use openraft_09::network::RPCOption;
use openraft_09::raft::InstallSnapshotRequest;
use openraft_09::{Raft, Snapshot, Vote};
use raftwire::raftpb::Message;
use raftwire::transport::SnapshotBody;
use std::io::{self, Read, SeekFrom};
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncSeek, AsyncSeekExt, AsyncWrite};

/// The largest piece that the receiver holds in memory for openraft.
const PIECE_BYTES_MAX: u64 = 64 << 20;

/// The values of the field `commit` of a request. Its `index` is the offset of a chunk.
const WHOLE: u64 = 0;
const CHUNK: u64 = 1;
const LAST_CHUNK: u64 = 2;

/// The value of `commit` in each answer. Without it, release 0.1.6 sends chunks of at most 64 MiB.
pub(crate) const ANY_LENGTH: u64 = 1;

/// The id of the last snapshot, and how many of its bytes were passed to raft.
pub(crate) type Received = tokio::sync::Mutex<(String, u64)>;

/// Resolves once raft has the data. Returns the vote, or `None` if the sender must begin again.
type Installation<I> = BoxFuture<'static, io::Result<Option<Vote<I>>>>;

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
#[expect(private_bounds, reason = "applications only choose between the two ways")]
pub trait Snapshots<C: RaftTypes>: SnapshotTransfer<C> {}

impl<C> Snapshots<C> for Chunks where
    C: RaftTypes<SnapshotData: AsyncRead + AsyncWrite + AsyncSeek + Unpin>
{
}

impl<C: RaftTypes<SnapshotData: SnapshotData>> Snapshots<C> for Full {}

/// The private methods of [`Snapshots`].
pub(super) trait SnapshotTransfer<C: RaftTypes>: Send + Sync + Sized + 'static {
    /// Returns the vote that the node has afterwards.
    fn send(
        target: &Target<V09<C>>,
        vote: Vote<C::NodeId>,
        snapshot: Snapshot<C>,
        option: RPCOption,
    ) -> impl Future<Output = Result<Vote<C::NodeId>, RpcFailure<C::NodeId>>> + Send;

    /// Reads the data, which may block.
    fn receive(
        raft: &Raft<C>,
        host: &SharedHost,
        head: (Vote<C::NodeId>, MetaOf<C>, &Message),
        received: &Arc<Received>,
        reader: &mut dyn Read,
    ) -> io::Result<Installation<C::NodeId>>;
}

/// Returns the vote of the node, or `None` if it lacks the chunks before this one.
pub(crate) async fn send_chunk<C: RaftTypes>(
    target: &Target<V09<C>>,
    InstallSnapshotRequest { vote, meta, offset, data, done }: InstallSnapshotRequest<C>,
    option: &RPCOption,
) -> Result<Option<Vote<C::NodeId>>, RpcFailure<C::NodeId>> {
    let body = data.into_body().map_err(|error| target.unreachable(error))?;
    let kind = if done { LAST_CHUNK } else { CHUNK };
    let VoteAnswer { vote, is_granted, .. } =
        transfer(target, (&vote, &meta), (kind, offset), body, option).await?;
    Ok(is_granted.then_some(vote))
}

/// Sends a chunk or a whole snapshot. Returns the answer.
async fn transfer<C: RaftTypes>(
    target: &Target<V09<C>>,
    (vote, meta): (&Vote<C::NodeId>, &MetaOf<C>),
    (kind, offset): (u64, u64),
    body: SnapshotBody,
    option: &RPCOption,
) -> Result<VoteAnswer<V09<C>>, RpcFailure<C::NodeId>> {
    let request = target.local.codec.snapshot_request(vote, wire::meta(meta));
    let request = request.map_err(|error| target.unreachable(error))?;
    let request = Message { index: offset, commit: kind, ..request };
    let is_refusal = |it: &VoteAnswer<V09<C>>| !it.is_granted || is_higher(&it.vote, vote);
    target.send_snapshot(request, body, option.hard_ttl(), is_refusal).await
}

impl<C> SnapshotTransfer<C> for Chunks
where
    C: RaftTypes<SnapshotData: AsyncRead + AsyncWrite + AsyncSeek + Unpin>,
{
    /// Replaces openraft's send loop, which waits for each chunk with a fixed timeout that ignores the link speed.
    async fn send(
        target: &Target<V09<C>>,
        vote: Vote<C::NodeId>,
        Snapshot { meta, mut snapshot }: Snapshot<C>,
        option: RPCOption,
    ) -> Result<Vote<C::NodeId>, RpcFailure<C::NodeId>> {
        let unreadable = |error| target.unreachable(format!("cannot read the snapshot: {error}"));
        let length = snapshot.seek(SeekFrom::End(0)).await.map_err(unreadable)?;
        snapshot.rewind().await.map_err(unreadable)?;
        let body = SnapshotBody::from_async(snapshot.take(length), Some(length));
        let answer = transfer(target, (&vote, &meta), (LAST_CHUNK, 0), body, &option).await?;
        answer
            .is_granted
            .ok_or_else(|| target.broken("the node has lost the snapshot's first chunks"))?;
        Ok(answer.vote)
    }

    fn receive(
        raft: &Raft<C>,
        host: &SharedHost,
        (vote, meta, request): (Vote<C::NodeId>, MetaOf<C>, &Message),
        received: &Arc<Received>,
        reader: &mut dyn Read,
    ) -> io::Result<Installation<C::NodeId>> {
        if request.commit == WHOLE {
            return Err(io::Error::other(OTHER_WAY));
        }
        // Without threads, pass the whole chunk to raft at once. The transport has already read it into memory.
        let size = match host.snapshot_limits.uses_threads {
            true => raft.config().snapshot_max_chunk_size.clamp(1, PIECE_BYTES_MAX),
            false => u64::MAX,
        };
        let (mut offset, bytes_max) = (request.index, host.snapshot_limits.database_bytes_max);
        loop {
            let data = Vec::receive(&mut (&mut *reader).take(size))?;
            let (len, is_last) = (data.len() as u64, (data.len() as u64) < size);
            let done = is_last && request.commit == LAST_CHUNK;
            let piece = InstallSnapshotRequest {
                vote: vote.clone(),
                meta: meta.clone(),
                offset,
                data,
                done,
            };
            let taken = pass_piece(raft.clone(), piece, received.clone(), bytes_max);
            if is_last {
                return Ok(Box::pin(taken));
            }
            match host.runtime.block_on(taken)? {
                Some(own) if !is_higher(&own, &vote) => offset = offset.saturating_add(len),
                refused => return Ok(Box::pin(async move { Ok(refused) })),
            }
        }
    }
}

/// Passes a piece to raft. Returns the vote, or `None` if the sender must begin again.
async fn pass_piece<C>(
    raft: Raft<C>,
    piece: InstallSnapshotRequest<C>,
    received: Arc<Received>,
    bytes_max: u64,
) -> io::Result<Option<Vote<C::NodeId>>>
where
    C: RaftTypes<SnapshotData: AsyncRead + AsyncWrite + AsyncSeek + Unpin>,
{
    let (vote, id) = (piece.vote.clone(), piece.meta.snapshot_id.clone());
    let end = piece.offset.saturating_add(piece.data.len() as u64);
    // Check the offset, because openraft seeks to any offset. A snapshot in memory would grow to that size, or have a gap.
    // An abandoned transfer may still run concurrently with the next one. So hold the lock until raft has received the piece.
    let mut received = received.lock().await;
    if piece.offset > 0 && (received.0 != id || piece.offset > received.1) {
        return Ok(None);
    }
    if end > bytes_max {
        let text = format!("the snapshot exceeds database_bytes_max of {bytes_max} bytes");
        return Err(io::Error::other(text));
    }
    #[allow(deprecated, reason = "only with openraft's feature `generic-snapshot-data`")]
    let own = match raft.install_snapshot(piece).await {
        Ok(response) => response.vote,
        Err(RaftError::APIError(_)) => return Ok(None),
        Err(RaftError::Fatal(_)) => return Err(io::Error::other(STOPPED)),
    };
    if !is_higher(&own, &vote) {
        *received = (id, end);
    }
    Ok(Some(own))
}

fn is_higher<I: openraft_09::NodeId>(vote: &Vote<I>, than: &Vote<I>) -> bool {
    vote.leader_id > than.leader_id
}

const OTHER_WAY: &str = "call with_full_snapshots on all nodes of a group, or on none";

impl<C: RaftTypes<SnapshotData: SnapshotData>> SnapshotTransfer<C> for Full {
    async fn send(
        target: &Target<V09<C>>,
        vote: Vote<C::NodeId>,
        Snapshot { meta, snapshot }: Snapshot<C>,
        option: RPCOption,
    ) -> Result<Vote<C::NodeId>, RpcFailure<C::NodeId>> {
        let body = SnapshotBody::later(async { snapshot.into_body() });
        Ok(transfer(target, (&vote, &meta), (WHOLE, 0), body, &option).await?.vote)
    }

    fn receive(
        raft: &Raft<C>,
        _: &SharedHost,
        (vote, meta, request): (Vote<C::NodeId>, MetaOf<C>, &Message),
        _: &Arc<Received>,
        reader: &mut dyn Read,
    ) -> io::Result<Installation<C::NodeId>> {
        if request.commit != WHOLE {
            return Err(io::Error::other(OTHER_WAY));
        }
        let snapshot = Box::new(C::SnapshotData::receive(reader)?);
        // Read the body to its end. Only a complete body proves that the leader has not failed or canceled the snapshot.
        io::copy(reader, &mut io::sink())?;
        let raft = raft.clone();
        Ok(Box::pin(async move {
            let installed = raft.install_full_snapshot(vote, Snapshot { meta, snapshot }).await;
            Ok(Some(installed.map_err(|_| io::Error::other(STOPPED))?.vote))
        }))
    }
}
