//! Data types of requests, responses and log entries.
//!
//! This module does no I/O, reads no clock and generates no random numbers. Every other module may
//! import it; it imports only `advice`.
//!
//! Types that derive `Serialize` travel on the wire or are stored on disk in the postcard encoding.
//! Their fields and variants are only ever **appended**, because postcard identifies variants by
//! position and fields by order. Golden tests pin the bytes (`docs/formats.md`).

#[doc(hidden)]
pub mod access;
#[doc(hidden)]
pub mod archive;
#[doc(hidden)]
pub mod calendar;
#[doc(hidden)]
pub mod command;
#[doc(hidden)]
pub mod consensus;
mod deprecated;
#[doc(hidden)]
pub mod error;
#[doc(hidden)]
pub mod import;
mod import_mark;
#[doc(hidden)]
mod kv;
#[doc(hidden)]
pub mod legacy;
pub mod limits;
#[doc(hidden)]
mod log;
mod log_operation;
#[doc(hidden)]
mod members;
#[doc(hidden)]
mod monitoring;
#[doc(hidden)]
pub mod operation;
#[doc(hidden)]
pub mod principal;
#[doc(hidden)]
pub mod refusal;
#[doc(hidden)]
pub mod response;
#[doc(hidden)]
pub mod space;
#[doc(hidden)]
mod state;
mod store_records;
#[doc(hidden)]
pub mod tls_policy;

// The modules in folders are public under these paths. Inlined, each would get its pages twice.
#[doc(hidden, no_inline)]
pub use kv::{event, key_range, lease, revision, watch};
#[doc(hidden, no_inline)]
pub use log::{command_format, entry_commands, findings, scanned};
#[doc(hidden, no_inline)]
pub use members::{claim, cluster, distrust, join, membership_call, takeover};
#[doc(hidden, no_inline)]
pub use monitoring::{audit, conditions, load, member_health, observations, rates};
#[doc(hidden, no_inline)]
pub use state::{etcd_records, snapshot_stream, staged_delete, state_hash};

// Types that clients use.
pub use access::{
    AccessError, AccessOperationResponse, CreatedKey, KeyRecord, Permission, PermissionKind, Role,
    User, WhoAmI,
};
pub use consensus::LogId;
pub use error::OperationError;
pub use kv::key_range::KeyRange;
pub use kv::lease::{GrantLeaseResponse, LeaseId, LeaseStatus};
pub use kv::watch::{WatchEnd, WatchEvent};
pub use members::cluster::{
    ClusterId, Defragmented, Member, MemberRole, NodeId, NodeRole, NodeStatus,
};
pub use members::distrust::Distrust;
pub use members::join::{JoinId, JoinPhase, JoinProgress, JoinRecord, JoinRequest, JoinTarget};
pub use members::membership_call::JoinStatus;
pub use monitoring::health::{ActorFailure, ActorHealth, TaskHealth};
pub use monitoring::rates::RateSample;
pub use operation::{
    CompactRequest, Compare, CompareOperator, CompareTarget, DeleteRangeRequest, PutRequest,
    RangeRequest, Sort, SortOrder, SortTarget, TxnOperation, TxnRequest,
};
pub use response::{
    CompactResponse, DeleteRangeResponse, KeyValue, PutResponse, RangeResponse,
    TxnOperationResponse, TxnResponse,
};
pub use space::{DeleteProgress, SpaceUse};

// Types that only nodes and the wire protocol use.
#[doc(hidden)]
pub use access::{
    AccessEdit, AccessKey, AccessOperation, AccessRequest, AccessResponse, AccessTables,
};
#[doc(hidden)]
pub use command::{ClientId, Command, RequestId, RequestName, SignatureKey, SignedRequest};
#[doc(hidden)]
pub use consensus::{LogEntry, LogEntryPayload, MembershipConfig, PeerAddress, Vote};
#[doc(hidden)]
pub use error::RequestError;
#[doc(hidden)]
pub use kv::event::{Event, EventKind};
#[doc(hidden)]
pub use kv::lease::{GrantLeaseRequest, Lease, RenewLeasesResponse, drawn_lease_id};
#[doc(hidden)]
pub use kv::revision::{Revision, VersionMeta};
#[doc(hidden)]
pub use kv::watch::{CreateWatch, WatchId, WatchUpdate};
#[doc(hidden)]
pub use log_operation::{LogCommand, LogOperation};
#[doc(hidden)]
pub use members::claim::{CLAIMS_CONTINUED_MAX, Claim, ClaimOrder, StartClaim};
#[doc(hidden)]
pub use members::join::{ClusterOperation, ClusterOperationResponse, JoinTicket, NodeRegistry};
#[doc(hidden)]
pub use members::membership_call::{ClusterRequest, ClusterResponse, MembershipStatus};
#[doc(hidden)]
pub use monitoring::rates::{RATE_STEP_SECONDS, RATE_STEPS_MAX};
#[doc(hidden)]
pub use operation::Operation;
#[doc(hidden)]
pub use principal::Principal;
#[doc(hidden)]
pub use refusal::{Cause, NodeError, Refusal};
#[doc(hidden)]
pub use response::{OperationResponse, Written};
#[doc(hidden)]
pub use state::staged_delete::StagedDelete;
#[doc(hidden)]
pub use state::state_hash::StateHash;
#[doc(hidden)]
pub use state::store_id::StoreId;
#[doc(hidden)]
pub use state::store_registry::StoreRegistry;

#[doc(hidden)]
#[allow(deprecated)]
pub use deprecated::{
    AccessAnswer, AccessReply, Asked, ClusterAnswer, ClusterReply, Grants, Roster, Standing,
    answer::{
        self, Answer, CompactAnswer, DeleteRangeAnswer, OperationAnswer, PutAnswer, RangeAnswer,
        TxnAnswer,
    },
};
