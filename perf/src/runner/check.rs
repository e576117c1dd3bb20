//! Checks that each member has every acknowledged write, and that their hashes are equal.

use bytes::Bytes;
use futures_util::future::try_join_all;
use prost::Message;
use raftwire_etcd::messages::{HashKvRequest, HashKvResponse};
use raftwire_mvcc::messages::{KeyValue, RangeRequest, RangeResponse};

use super::error::RunError;
use super::load::{key, value};
use super::timeline::{Put, Timeline};
use crate::member::Member;
use crate::member::wait::patiently;

/// How many keys one request reads.
const PAGE_KEYS: usize = 4096;

/// Checks that a member has each acknowledged write, and no write twice.
pub(crate) async fn writes(member: &Member, timeline: &Timeline) -> Result<(), RunError> {
    for client in 0..timeline.clients() {
        let puts: Vec<_> = timeline.puts.iter().filter(|put| put.client == client).collect();
        for (first, puts) in (0..).step_by(PAGE_KEYS).zip(puts.chunks(PAGE_KEYS)) {
            let pairs = read(member, key(client, first), key(client, first + puts.len())).await?;
            compare(puts, first, &pairs)
                .map_err(|what| RunError::Check(format!("member {} {what}", member.number)))?;
        }
    }
    Ok(())
}

async fn read(member: &Member, key: Bytes, range_end: Bytes) -> Result<Vec<KeyValue>, String> {
    let request = RangeRequest { key, range_end, ..RangeRequest::default() };
    let attempt = async || {
        let answer: RangeResponse = member.connect().await?.0.ask("KV/Range", &request).await?;
        let pairs = answer.kvs.into_iter().map(KeyValue::decode);
        pairs.collect::<Result<_, _>>().map_err(|error| error.to_string())
    };
    patiently(&format!("member {} does not answer a read", member.number), attempt).await
}

/// Compares consecutive puts of a client with the stored pairs. A failed put may be stored or not.
fn compare(puts: &[&Put], first: usize, pairs: &[KeyValue]) -> Result<(), String> {
    let mut pairs = pairs.iter().peekable();
    for (count, put) in (first..).zip(puts) {
        let key = key(put.client, count);
        let what = match (pairs.next_if(|pair| pair.key == key), &put.outcome) {
            (None, Ok(revision)) => format!("has lost the write of revision {revision}"),
            (Some(pair), _) if pair.value != value(&key) => "has a wrong value".to_owned(),
            (Some(pair), _) if pair.version != 1 => format!("has {} versions", pair.version),
            (Some(pair), Ok(revision)) if pair.mod_revision != *revision => {
                format!("has revision {} instead of {revision}", pair.mod_revision)
            }
            _ => continue,
        };
        return Err(format!("{what} (key {})", key.escape_ascii()));
    }
    let Some(pair) = pairs.next() else { return Ok(()) };
    Err(format!("has the key {}, which no client has put", pair.key.escape_ascii()))
}

/// Checks that all members have the same hash at a revision, and returns it.
pub(crate) async fn hashes(members: &[Member], revision: i64) -> Result<u32, RunError> {
    let hash_of = async |member: &Member| {
        // The request fails until the member has applied the revision.
        let attempt = async || {
            let (channel, _) = member.connect().await?;
            channel.ask::<HashKvResponse>("Maintenance/HashKV", &HashKvRequest { revision }).await
        };
        let failure = format!("member {} has no hash at revision {revision}", member.number);
        patiently(&failure, attempt).await.map(|answer| answer.hash)
    };
    let hashes = try_join_all(members.iter().map(hash_of)).await?;
    if hashes.iter().all(|hash| *hash == hashes[0]) {
        return Ok(hashes[0]);
    }
    let each = members.iter().zip(hashes);
    let each = each
        .map(|(member, hash)| format!("member {} ({}) has {hash}", member.number, member.kind()));
    let each = each.collect::<Vec<_>>().join(", ");
    Err(RunError::Check(format!("the hashes differ at revision {revision}: {each}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn finds_each_kind_of_damage() {
        let put = |outcome| Put { client: 4, time: Duration::ZERO..Duration::ZERO, outcome };
        let (acknowledged, failed) = (put(Ok(7)), put(Err("timeout".into())));
        let pair = |count| KeyValue {
            key: key(4, count),
            value: value(&key(4, count)),
            mod_revision: 7,
            version: 1,
            ..KeyValue::default()
        };
        let check = |pairs: &[KeyValue]| compare(&[&failed, &acknowledged], 10, pairs);
        assert_eq!(check(&[pair(10), pair(11)]), Ok(()));
        assert_eq!(check(&[pair(11)]), Ok(()));
        for (pairs, said) in [
            (vec![pair(10)], "has lost the write of revision 7 (key 004/000000000011)"),
            (vec![KeyValue { value: pair(10).value, ..pair(11) }], "has a wrong value"),
            (vec![KeyValue { mod_revision: 8, ..pair(11) }], "has revision 8 instead of 7"),
            (vec![KeyValue { version: 2, ..pair(10) }, pair(11)], "has 2 versions"),
            (vec![pair(11), pair(12)], "which no client has put"),
        ] {
            let error = check(&pairs).unwrap_err();
            assert!(error.contains(said), "{error}");
        }
    }
}
