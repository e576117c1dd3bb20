//! A leader compacts the history by itself.

use crate::damage::await_line;
use crate::support::cluster::{Cluster, Options};
use crate::support::process::wait;
use crate::support::until;
use raftwire_mvcc::messages::{RangeRequest, RangeResponse};
use tonic::Code;

#[test]
fn each_member_loses_the_history_that_is_older_than_the_retention() {
    let options = Options::new().flag("auto-compaction-retention", "300ms");
    let cluster = Cluster::start(options.flag("compaction-batch-limit", 1));
    ["1", "2", "3"].into_iter().for_each(|value| cluster.put(1, "key", value));
    for number in cluster.numbers() {
        let client = until("the member serves", || cluster.process(number)?.client());
        let old = RangeRequest { key: "key".into(), revision: 3, ..Default::default() };
        until("the revision is compacted", || {
            let read = wait(client.call::<_, RangeResponse>("/etcdserverpb.KV/Range", old.clone()));
            read.err().filter(|error| error.code() == Code::OutOfRange)
        });
        await_line(&cluster, number, "finished scheduled compaction");
    }
    assert_eq!(cluster.pairs(2)["key"].value, "3");
}
