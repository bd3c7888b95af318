//! Type names of release 8844516.
//!
//! Enums are re-exported, although the compiler does not warn about a re-export: `use Answer::Put`
//! would not compile with a type alias.

#![doc(hidden)]

pub use super::access::AccessResponse as AccessReply;
pub use super::join::ClusterOperationResponse as ClusterAnswer;
pub use super::membership_call::{ClusterResponse as ClusterReply, MembershipStatus as Standing};
pub use crate::access::{
    Action as Asked, Grants, KeySpan, RequiredPermission as Need,
    visit_required_permissions as visit_needs,
};

#[deprecated = "use `AccessOperationResponse`"]
pub type AccessAnswer = super::AccessOperationResponse;
#[deprecated = "use `NodeRegistry`"]
pub type Roster = super::NodeRegistry;

pub mod answer {
    use crate::types::response;
    #[doc(hidden)]
    pub use crate::types::response::{
        KeyValue, OperationResponse as Answer, TxnOperationResponse as OperationAnswer,
    };

    #[deprecated = "use `CompactResponse`"]
    pub type CompactAnswer = response::CompactResponse;
    #[deprecated = "use `DeleteRangeResponse`"]
    pub type DeleteRangeAnswer = response::DeleteRangeResponse;
    #[deprecated = "use `PutResponse`"]
    pub type PutAnswer = response::PutResponse;
    #[deprecated = "use `RangeResponse`"]
    pub type RangeAnswer = response::RangeResponse;
    #[deprecated = "use `TxnResponse`"]
    pub type TxnAnswer = response::TxnResponse;
}
