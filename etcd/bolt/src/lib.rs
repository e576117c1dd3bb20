//! A key-value store in a single file, in the format of Go's bbolt.
//!
//! ```
//! use raftwire_bolt::{Batch, Database, Options};
//!
//! # let dir = std::env::temp_dir().join(format!("bolt-doc-{}", std::process::id()));
//! # std::fs::create_dir_all(&dir)?;
//! # let path = dir.join("db");
//! let database = Database::open(&path, &Options::default())?;
//! let mut batch = Batch::new();
//! batch.put("fruit", "apple", "red");
//! batch.put("fruit", "banana", "yellow");
//! database.commit(batch)?;
//!
//! let snapshot = database.snapshot();
//! let fruit = snapshot.bucket(b"fruit")?.expect("the batch created this bucket");
//! assert_eq!(fruit.get(b"apple")?.unwrap(), "red");
//! for item in fruit.range(..) {
//!     let (key, value) = item?;
//!     println!("{key:?} {value:?}");
//! }
//! # std::fs::remove_dir_all(&dir)?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! - **One writer, many readers.** A [`Snapshot`] keeps its state while commits go on.
//!   A [`FileCopy`] copies the whole file meanwhile.
//! - **A crash loses nothing.** The file has the last commit that returned, or the next one.
//! - **Free pages are used again.** Only a defragmentation shrinks the file.
//! - **A removed value can be erased.** No copy has it, and a [defragmentation](Database::defragment) takes it out of the file.
//! - **Files from strangers are safe to open.** Damage is an error that names the page.
//! - **A page that has changed on the disk is an error**, although bbolt has no checksums. See
//!   [`Database::verify`] and [`Snapshot::scrub`].
//! - **The memory is bounded** by the cache, the changes of a commit, what readers keep, and 4 bytes
//!   for each page. The file is not mapped into memory.
//!
//! # The file
//!
//! ```text
//! page 0   meta: commit 6 ─────────┐   Two states of the file. The newer one counts.
//! page 1   meta: commit 7 ───────┐ │
//! page 2   free                  │ │
//! page 3   buckets: key, meta ◀──┼─┘   The old state, whose pages the next commit may use.
//! page 4   buckets: key, meta ◀──┘     The root of the new state.
//!                    │     └─▶ page 5   leaf: the items of "meta"
//!                    └───────▶ page 6   branch: the first keys and the pages of its children
//!                               ├─▶ page 7   leaf: keys and values
//!                               └─▶ page 8   leaf: a large value, which continues in page 9
//! ```
//!
//! A commit never changes a page that is in use. It writes the changed leaves and all branches
//! above them to free pages, waits for the disk, writes the older meta page, and waits again. The
//! replaced pages are free when no snapshot needs them. So a snapshot holds at most its own size.
//!
//! bbolt 1.3 to 1.5 read and continue these files, with any page size. The list of free pages is
//! not stored, as in etcd's files. Buckets inside buckets can be read, and commits keep them, but
//! they cannot be changed.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod ahead;
mod batch;
mod checked;
mod database;
mod defragment;
mod edit;
mod erase;
mod error;
mod file;
mod lengths;
mod meta;
mod old_states;
mod pack;
mod page;
mod scan;
mod snapshot;
mod space;
mod store;
mod sums;
mod tree;
mod warm;
mod whole;

pub use batch::Batch;
pub use database::{Database, Options};
pub use defragment::{Defragmentation, Progress};
pub use error::Error;
pub use file::{File, open_file};
pub use snapshot::{Bucket, Lookup, Range, Snapshot};
pub use whole::FileCopy;
