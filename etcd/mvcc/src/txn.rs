//! Requests that change keys, and transactions.
//!
//! A transaction first evaluates all conditions, also those of nested transactions. Then it checks
//! all requests of the chosen branches. So it fails before it has changed anything, or not at all.

use crate::counts::Operations;
use crate::error::Error;
use crate::key_range::KeyRange;
use crate::messages::{
    Compare, CompareResult, CompareTarget, DeleteRangeRequest, DeleteRangeResponse, KeyValue,
    Operand, PutRequest, PutResponse, Request, RequestOp, Response, ResponseHeader, ResponseOp,
    TxnRequest, TxnResponse,
};
use crate::read::{self, Content, Source, check_revision, decode, find, find_one};
use crate::state::State;
use crate::txn_reads::{self, TxnReads};
use crate::write::Changes;
use bytes::Bytes;
use std::cell::Cell;
use std::cmp::Ordering;

/// The branch that a transaction takes, and those of the transactions in it.
pub(crate) struct Branch {
    succeeded: bool,
    nested: Vec<Self>,
}

impl Branch {
    /// Evaluates the conditions, and checks the requests of the chosen branch. Adds its reads to `ranges`.
    pub(crate) fn new(
        source: &impl Source,
        txn: &TxnRequest,
        ranges: &mut u64,
    ) -> Result<Self, Error> {
        let branch = Self::choose(source, txn, ranges)?;
        branch.check(source, txn, ranges)?;
        Ok(branch)
    }

    fn choose(source: &impl Source, txn: &TxnRequest, ranges: &mut u64) -> Result<Self, Error> {
        let mut succeeded = true;
        for condition in &txn.compare {
            *ranges += u64::from(succeeded);
            succeeded = succeeded && holds(source, condition)?;
        }
        let mut branch = Self { succeeded, nested: Vec::new() };
        for op in branch.requests(txn) {
            if let Some(Request::Txn(txn)) = &op.request {
                branch.nested.push(Self::choose(source, txn, ranges)?);
            }
        }
        Ok(branch)
    }

    fn requests<'a>(&self, txn: &'a TxnRequest) -> &'a [RequestOp] {
        if self.succeeded { &txn.success } else { &txn.failure }
    }

    /// Checks all requests of the branch.
    fn check(&self, source: &impl Source, txn: &TxnRequest, ranges: &mut u64) -> Result<(), Error> {
        let mut nested = self.nested.iter();
        for op in self.requests(txn) {
            match &op.request {
                Some(Request::Range(range)) => check_revision(source, range.revision)?,
                Some(Request::Put(put)) => {
                    let checked = check_put(source, put);
                    *ranges +=
                        u64::from(put.needs_old() && !matches!(checked, Err(Error::LeaseNotFound)));
                    checked?;
                }
                Some(Request::Txn(txn)) => {
                    nested.next().map_or(Ok(()), |branch| branch.check(source, txn, ranges))?;
                }
                Some(Request::DeleteRange(_)) | None => {}
            }
        }
        Ok(())
    }

    /// Adds the requests of the branch to `all`.
    pub(crate) fn count(&self, txn: &TxnRequest, all: &mut Operations) {
        self.visit(txn, &mut |request| match request {
            Request::Put(put) => *all = all.with_put(put),
            Request::DeleteRange(range) => *all = all.with_delete(range),
            Request::Range(_) => all.ranges += 1,
            Request::Txn(_) => {}
        });
    }

    /// Returns whether the branch may change keys.
    pub(crate) fn writes(&self, txn: &TxnRequest) -> bool {
        let mut nested = self.nested.iter();
        self.requests(txn).iter().any(|op| match &op.request {
            Some(Request::Put(_) | Request::DeleteRange(_)) => true,
            Some(Request::Txn(txn)) => nested.next().is_some_and(|branch| branch.writes(txn)),
            Some(Request::Range(_)) | None => false,
        })
    }

    /// Reads the ranges of a branch that writes, as far as they need none of its changes.
    pub(crate) fn begin_reads<'a>(
        &self,
        source: &impl Source,
        txn: &'a TxnRequest,
    ) -> Result<Option<TxnReads<'a>>, Error> {
        let (mut has_range, mut requests) = (false, Vec::new());
        self.visit(txn, &mut |request| {
            has_range |= matches!(request, Request::Range(range) if !range.range_end.is_empty());
        });
        if !has_range {
            return Ok(None);
        }
        self.visit(txn, &mut |request| requests.push(request));
        let is_short = requests.len() <= txn_reads::REQUESTS_MAX;
        is_short.then(|| TxnReads::begin(source, &requests)).transpose()
    }

    /// Passes the requests of all levels to `visit`, in the order of their execution.
    fn visit<'a>(&self, txn: &'a TxnRequest, visit: &mut impl FnMut(&'a Request)) {
        let mut nested = self.nested.iter();
        for request in self.requests(txn).iter().filter_map(|op| op.request.as_ref()) {
            match request {
                Request::Txn(txn) => nested.next().into_iter().for_each(|it| it.visit(txn, visit)),
                request => visit(request),
            }
        }
    }

    /// Executes a branch that does not write.
    pub(crate) fn read<S: Source>(
        &self,
        source: &mut S,
        txn: &TxnRequest,
    ) -> Result<TxnResponse, Error> {
        let read = |source: &mut S, request: &Request| match request {
            Request::Range(range) => Ok(Some(Response::Range(read::range(source, range)?))),
            _ => Ok(None),
        };
        let mut response = self.execute(source, txn, &read)?;
        response.header = ResponseHeader::at(source.revision());
        Ok(response)
    }

    /// Executes the branch.
    pub(crate) fn write(
        &self,
        changes: &mut Changes<'_>,
        txn: &TxnRequest,
        reads: Option<&TxnReads<'_>>,
    ) -> Result<TxnResponse, Error> {
        let ranges = Cell::new(0);
        let write = |changes: &mut Changes<'_>, request: &Request| {
            Ok(match request {
                Request::Put(request) => {
                    let old = old_pair(changes, request)?;
                    Some(Response::Put(put(changes, request, old)?))
                }
                Request::DeleteRange(request) => {
                    let old = old_pairs(changes, request)?;
                    Some(Response::DeleteRange(delete_range(changes, request, old)))
                }
                Request::Range(range) => Some(Response::Range(match reads {
                    Some(reads) => {
                        reads.read_locked(ranges.replace(ranges.get() + 1), changes, range)?
                    }
                    None => read::range(changes, range)?,
                })),
                Request::Txn(_) => None,
            })
        };
        let mut response = self.execute(changes, txn, &write)?;
        response.header = ResponseHeader::at(changes.revision());
        Ok(response)
    }

    fn execute<S: Source>(
        &self,
        source: &mut S,
        txn: &TxnRequest,
        run: &impl Fn(&mut S, &Request) -> Result<Option<Response>, Error>,
    ) -> Result<TxnResponse, Error> {
        let mut nested = self.nested.iter();
        let mut responses = Vec::new();
        for op in self.requests(txn) {
            let response = match &op.request {
                Some(Request::Txn(txn)) => match nested.next() {
                    Some(branch) => Some(Response::Txn(branch.execute(source, txn, run)?)),
                    None => None,
                },
                Some(request) => run(source, request)?,
                None => None,
            };
            responses.push(ResponseOp { response });
        }
        let header = Some(ResponseHeader::default());
        Ok(TxnResponse { header, succeeded: self.succeeded, responses })
    }
}

/// Returns whether a transaction cannot change anything. It may then be executed by one member.
#[must_use]
pub fn is_read_only(txn: &TxnRequest) -> bool {
    let mut ops = txn.success.iter().chain(&txn.failure);
    ops.all(|op| matches!(op.request, Some(Request::Range(_))))
}

/// Checks whether a put can be executed.
pub(crate) fn check_put(source: &impl Source, put: &PutRequest) -> Result<(), Error> {
    if put.lease != 0 && source.with(|state| state.leases.get(put.lease).is_none())? {
        return Err(Error::LeaseNotFound);
    }
    let exists =
        |state: &State| state.index.get(&put.key).is_some_and(|history| state.exists(history));
    if (put.ignore_value || put.ignore_lease) && !source.with(exists)? {
        return Err(Error::KeyNotFound);
    }
    Ok(())
}

/// Reads the pair that [`put`] needs.
pub(crate) fn old_pair(source: &impl Source, put: &PutRequest) -> Result<Option<Bytes>, Error> {
    if put.needs_old() { find_one(source, &put.key) } else { Ok(None) }
}

/// Puts a value, after [`check_put`]. `old` is the [old pair](old_pair).
pub(crate) fn put(
    changes: &mut Changes<'_>,
    put: &PutRequest,
    old: Option<Bytes>,
) -> Result<PutResponse, Error> {
    let (mut value, mut lease) = (put.value.clone(), put.lease);
    if put.ignore_value || put.ignore_lease {
        let old = old.as_ref().map(decode).transpose()?.unwrap_or_default();
        value = if put.ignore_value { old.value } else { value };
        lease = if put.ignore_lease { old.lease } else { lease };
    }
    let header = ResponseHeader::at(changes.put(&put.key, value, lease));
    Ok(PutResponse { header, prev_kv: old.filter(|_| put.prev_kv) })
}

/// Reads the pairs that the response of [`delete_range`] has.
pub(crate) fn old_pairs(
    source: &impl Source,
    request: &DeleteRangeRequest,
) -> Result<Vec<Bytes>, Error> {
    let range = KeyRange::new(&request.key, &request.range_end);
    if !request.prev_kv {
        return Ok(Vec::new());
    }
    Ok(find(source, &range, source.revision(), usize::MAX, Content::Pair)?.pairs)
}

/// Deletes keys.
pub(crate) fn delete_range(
    changes: &mut Changes<'_>,
    request: &DeleteRangeRequest,
    prev_kvs: Vec<Bytes>,
) -> DeleteRangeResponse {
    let deleted = changes.delete_range(&KeyRange::new(&request.key, &request.range_end));
    DeleteRangeResponse { header: ResponseHeader::at(changes.revision()), deleted, prev_kvs }
}

/// Returns whether all keys of the range satisfy a condition.
fn holds(source: &impl Source, condition: &Compare) -> Result<bool, Error> {
    let target = CompareTarget::try_from(condition.target).ok();
    let is_value = target == Some(CompareTarget::Value);
    // Most conditions compare a revision, the version or the lease of one key. The index has these numbers.
    if !is_value && condition.range_end.is_empty() {
        let latest = source.with(|state| {
            state.version_at(state.index.get(&condition.key)?, source.revision())?.latest
        })?;
        if let Some(latest) = latest {
            source.spend(1, 0)?;
            return Ok(satisfies(condition, target, &latest.without_value(Bytes::new())));
        }
    }
    let content = if is_value { Content::Pair } else { Content::WithoutValue };
    let range = KeyRange::new(&condition.key, &condition.range_end);
    let pairs = find(source, &range, source.revision(), usize::MAX, content)?.pairs;
    if pairs.is_empty() {
        // A missing key has no value, not even an empty one. Its numbers are 0.
        return Ok(!is_value && satisfies(condition, target, &KeyValue::default()));
    }
    for pair in &pairs {
        if !satisfies(condition, target, &decode(pair)?) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Compares one pair. All members must agree, so unknown targets and results follow etcd too.
fn satisfies(condition: &Compare, target: Option<CompareTarget>, pair: &KeyValue) -> bool {
    let (value, number) = match (&condition.operand, target) {
        (Some(Operand::Value(value)), _) => (value.clone(), 0),
        (Some(Operand::Version(number)), Some(CompareTarget::Version))
        | (Some(Operand::CreateRevision(number)), Some(CompareTarget::Create))
        | (Some(Operand::ModRevision(number)), Some(CompareTarget::Mod))
        | (Some(Operand::Lease(number)), Some(CompareTarget::Lease)) => (Bytes::new(), *number),
        _ => (Bytes::new(), 0),
    };
    let order = match target {
        Some(CompareTarget::Version) => pair.version.cmp(&number),
        Some(CompareTarget::Create) => pair.create_revision.cmp(&number),
        Some(CompareTarget::Mod) => pair.mod_revision.cmp(&number),
        Some(CompareTarget::Value) => pair.value.cmp(&value),
        Some(CompareTarget::Lease) => pair.lease.cmp(&number),
        None => Ordering::Equal,
    };
    match CompareResult::try_from(condition.result) {
        Ok(CompareResult::Equal) => order.is_eq(),
        Ok(CompareResult::Greater) => order.is_gt(),
        Ok(CompareResult::Less) => order.is_lt(),
        Ok(CompareResult::NotEqual) => order.is_ne(),
        Err(_) => true,
    }
}
