//! Why a request has no answer, with etcd's codes and texts. Clients compare both.

use raftwire_consensus::{ChangeRefused, ProposeError, ReadError};
use tonic::Code;

/// Makes [`Error`] from a table. A row has a name, any fields, the code and the text.
macro_rules! errors {
    ($($name:ident $({ $($field:ident: $type:ty),* })? = $code:ident $text:literal;)*) => {
        /// Why a request has no answer.
        #[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
        #[expect(unnameable_types, reason = "it is a part of an `Outcome`")]
        pub enum Error {
            $(#[error($text)] $name $({ $($field: $type),* })?,)*
        }

        impl Error {
            /// Returns the code that etcd gives this error, over gRPC and in JSON.
            pub(crate) const fn code(&self) -> Code {
                match self {
                    $(Self::$name { .. } => Code::$code,)*
                }
            }
        }
    };
}

errors! {
    // The message cannot be read.
    NoMessage = Internal "grpc: the request has no message";
    MessageTooLarge { bytes: usize, max: usize } =
        ResourceExhausted "grpc: received message larger than max ({bytes} vs. {max})";
    MessageLength = Internal "grpc: the length of the message is wrong";
    MessageFlag { flag: u8 } = Internal "grpc: received unexpected payload format {flag}";
    UnknownEncoding { name: Box<str> } =
        Unimplemented "grpc: Decompressor is not installed for grpc-encoding {name:?}";
    NoEncoding = Internal "grpc: compressed flag set with identity or empty encoding";
    Unpack { cause: String } = Internal "grpc: failed to decompress the message: {cause}";
    UnpackedTooLarge { max: usize } =
        ResourceExhausted "grpc: received message after decompression larger than max {max}";
    TooManyFields { max: usize } = InvalidArgument "grpc: the request has more than {max} fields";
    Malformed { cause: String } = Internal "grpc: error unmarshalling request: {cause}";
    Canceled = Cancelled "the client has canceled the request";

    // The request is invalid.
    UnknownMethod { path: String } = Unimplemented "unknown method {path}";
    UnknownService = NotFound "unknown service";
    InvalidApiVersion = InvalidArgument "etcdserver: invalid client api version";
    RequestTooLarge = InvalidArgument "etcdserver: request is too large";
    KeyNotProvided = InvalidArgument "etcdserver: key is not provided";
    ValueProvided = InvalidArgument "etcdserver: value is provided";
    LeaseProvided = InvalidArgument "etcdserver: lease is provided";
    InvalidSortOption = InvalidArgument "etcdserver: invalid sort option";
    TooManyOperations = InvalidArgument "etcdserver: too many operations in txn request";
    DuplicateKey = InvalidArgument "etcdserver: duplicate key given in txn request";
    LeaseTtlTooLarge = OutOfRange "etcdserver: too large lease TTL";
    InvalidUrls = InvalidArgument "etcdserver: given member URLs are invalid";
    StreamOrder = Unimplemented "RangeStream does not support custom sort orders";
    StreamFilters = Unimplemented "RangeStream does not support revision filters";
    UnknownAlarm = InvalidArgument "etcdserver: unknown alarm or action";
    DowngradeFormat = InvalidArgument "etcdserver: wrong downgrade target version format";
    DowngradeTarget = InvalidArgument "etcdserver: invalid downgrade target version";
    DowngradeTooOld = InvalidArgument "etcdserver: etcd 3.4 and older cannot take part in this kind of downgrade; \
        start etcd 3.4.31 or newer with --next-cluster-version-compatible instead";
    NameTooLong { max: usize } = InvalidArgument "etcdserver: the name has more than {max} bytes";

    // The caller is unknown, or a change of users and roles is invalid.
    UserEmpty = InvalidArgument "etcdserver: user name is empty";
    RoleEmpty = InvalidArgument "etcdserver: role name is empty";
    InvalidToken = Unauthenticated "etcdserver: invalid auth token";
    AuthFailed = InvalidArgument "etcdserver: authentication failed, invalid user ID or password";
    AuthNotEnabled = FailedPrecondition "etcdserver: authentication is not enabled";
    OldAuthRevision = InvalidArgument "etcdserver: revision of auth store is old";
    InvalidAuthChange = InvalidArgument "etcdserver: invalid auth management";
    NoRootUser = FailedPrecondition "etcdserver: root user does not exist";
    NoRootRole = FailedPrecondition "etcdserver: root user does not have root role";
    UserExists = FailedPrecondition "etcdserver: user name already exists";
    UserNotFound = FailedPrecondition "etcdserver: user name not found";
    RoleExists = FailedPrecondition "etcdserver: role name already exists";
    RoleNotFound = FailedPrecondition "etcdserver: role name not found";
    RoleNotGranted = FailedPrecondition "etcdserver: role is not granted to the user";
    PermissionNotGiven = InvalidArgument "etcdserver: permission not given";
    PermissionNotGranted = FailedPrecondition "etcdserver: permission is not granted to the role";

    // The state refuses the request.
    PermissionDenied = PermissionDenied "etcdserver: permission denied";
    Compacted = OutOfRange "etcdserver: mvcc: required revision has been compacted";
    FutureRevision = OutOfRange "etcdserver: mvcc: required revision is a future revision";
    KeyNotFound = InvalidArgument "etcdserver: key not found";
    NoSpace = ResourceExhausted "etcdserver: mvcc: database space exceeded";
    Corrupt = DataLoss "etcdserver: corrupt cluster";
    AlarmNotRaised = NotFound "etcdserver: the alarm is not raised";
    LeaseNotFound = NotFound "etcdserver: requested lease not found";
    LeaseExists = FailedPrecondition "etcdserver: lease already exists";
    ResponseTooLong = ResourceExhausted "grpc: the response is too long";
    TxnTooLong { mib: u32 } = ResourceExhausted
        "etcdserver: the transaction reads more than {mib} MiB, use separate range requests";
    MemberExists = FailedPrecondition "etcdserver: member ID already exist";
    MemberNotFound = NotFound "etcdserver: member not found";
    UrlsExist = FailedPrecondition "etcdserver: Peer URLs already exists";
    NotLearner = FailedPrecondition "etcdserver: can only promote a learner member";
    LearnerBehind = FailedPrecondition
        "etcdserver: can only promote a learner member which is in sync with leader";
    PromoteAtLeader { leader: String } = FailedPrecondition "etcdserver: the leader does not accept this user \
        from another member; send the promotion to the leader, {leader}";
    TooManyLearners = FailedPrecondition "etcdserver: too many learner members in cluster";
    NoClusterVersion = FailedPrecondition "etcdserver: cluster version not found during downgrade";
    DowngradeInProgress = FailedPrecondition "etcdserver: cluster has a downgrade job in progress";
    BadTransferee = FailedPrecondition "etcdserver: bad leader transferee";

    // This member cannot answer now.
    Learner = FailedPrecondition "etcdserver: rpc not supported for learner";
    NotLeader = FailedPrecondition "etcdserver: not leader";
    NoLeader = Unavailable "etcdserver: no leader";
    Unhealthy = Unavailable "etcdserver: unhealthy cluster";
    Timeout = Unavailable "etcdserver: request timed out";
    LeaderFailed = Unavailable "etcdserver: request timed out, possibly due to previous leader failure";
    // No leader was available until the deadline, so the write has no effect.
    // etcd's Go client retries a write after `DeadlineExceeded`, but not after `Unavailable`.
    NeverProposed = DeadlineExceeded "context deadline exceeded";
    TransferTimeout = Unavailable "etcdserver: request timed out, leader transfer took too long";
    Damaged = Unavailable "etcdserver: the data of this member is damaged; use another member";
    HungDisk = Unavailable "etcdserver: the disk of this member hangs; use another member";
    Stopped = Unavailable "etcdserver: server stopped";
    NotPrimary = Unavailable "etcdserver: not a primary lessor";
    LeaseExpired = Unavailable "etcdserver: lease expired and is being revoked";
    Replaced = Unavailable "etcdserver: the database was replaced; try again";
    NoRoom = ResourceExhausted "etcdserver: too many requests";
    CopyEnded { cause: String } = ResourceExhausted "etcdserver: {cause}";
    PagesHeld = FailedPrecondition
        "etcdserver: the file cannot shrink, because a long read holds its old pages; defragment again after that read";

    // etcd sends the code `Unknown` for these, and clients expect it.
    TooManyRequests = Unknown "etcdserver: too many requests";
    NotEnoughStarted = Unknown "etcdserver: re-configuration failed due to not enough started members";
    SessionExpired = Unknown "mutex: session is expired";
    UnknownAction = Unknown "etcdserver: unknown method";
    NoElectionLeader = Unknown "election: no leader";
    NotElectionLeader = Unknown "election: not leader";
    NoLeaderKey = Unknown "\"leader\" field must be provided";
    NoPasswordUser = Unknown "auth: authentication failed, password was given for no password user";
    PasswordTooLong = Unknown "bcrypt: password length exceeds 72 bytes";
    VerifyOnly = Unknown "auth: token signing attempted with verify-only key";

    // The member has failed.
    Crypto { cause: String } = Internal "etcdserver: {cause}";
    Database { cause: String } = Internal "etcdserver: {cause}";
    UnexpectedReply = Internal "etcdserver: unexpected reply";
}

impl From<raftwire_mvcc::Error> for Error {
    fn from(error: raftwire_mvcc::Error) -> Self {
        use raftwire_mvcc::Error as Store;
        match error {
            Store::Compacted => Self::Compacted,
            Store::FutureRevision => Self::FutureRevision,
            Store::KeyNotFound => Self::KeyNotFound,
            Store::KeyNotProvided => Self::KeyNotProvided,
            Store::ValueProvided => Self::ValueProvided,
            Store::LeaseProvided => Self::LeaseProvided,
            Store::InvalidSortOption => Self::InvalidSortOption,
            Store::TooManyOperations => Self::TooManyOperations,
            Store::DuplicateKey => Self::DuplicateKey,
            Store::LeaseNotFound => Self::LeaseNotFound,
            Store::LeaseExists => Self::LeaseExists,
            Store::LeaseTtlTooLarge => Self::LeaseTtlTooLarge,
            Store::NotPrimary => Self::NotPrimary,
            Store::LeaseExpired => Self::LeaseExpired,
            Store::Replaced => Self::Replaced,
            Store::TooLong => Self::NoRoom,
            Store::Database(_) | Store::Failed(_) | Store::Invalid { .. } => {
                Self::Database { cause: error.to_string() }
            }
        }
    }
}

impl From<ProposeError> for Error {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::Dropped => Self::NoLeader,
            ProposeError::TooManyRequests => Self::TooManyRequests,
            ProposeError::TooLarge { .. } => Self::RequestTooLarge,
            ProposeError::Timeout | ProposeError::Lost(_) => Self::Timeout,
            ProposeError::Stopped => Self::Stopped,
            ProposeError::Refused(refused) => match refused {
                ChangeRefused::Exists(_) => Self::MemberExists,
                ChangeRefused::Removed(_) | ChangeRefused::Unknown(_) => Self::MemberNotFound,
                ChangeRefused::UrlTaken(_) => Self::UrlsExist,
                ChangeRefused::NotLearner(_) => Self::NotLearner,
                ChangeRefused::Pending | ChangeRefused::TooMany | ChangeRefused::Impossible => {
                    Self::Unhealthy
                }
            },
        }
    }
}

impl From<ReadError> for Error {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Timeout => Self::Timeout,
            ReadError::Stopped => Self::Stopped,
        }
    }
}
