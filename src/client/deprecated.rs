//! Client methods of release 8844516, forwarded to their replacements.

use super::access::List;
use super::call::Call;
use super::error::Error;
use super::handle::Client;
use crate::rpc::api::{SnapshotOpenRequest, SnapshotOpened, SnapshotPiece, SnapshotReadRequest};
use crate::types::{
    AccessOperation, AccessOperationResponse, ClusterRequest, CreatedKey, JoinStatus, KeyRecord,
    Member, NodeId, NodeStatus, Role, User, WhoAmI,
};

#[doc(hidden)]
impl Client {
    #[deprecated = "use `cluster().status()`"]
    pub async fn status(&self) -> Result<NodeStatus, Error> {
        self.cluster().status().await
    }

    #[deprecated = "use `cluster().members()`"]
    pub async fn members(&self) -> Result<Vec<Member>, Error> {
        self.cluster().members().await
    }

    #[deprecated = "use `cluster().joins()`"]
    pub async fn joins(&self) -> Result<Vec<JoinStatus>, Error> {
        self.cluster().joins().await
    }

    #[deprecated = "use `cluster().status_of_each()`"]
    pub async fn status_of_each(&self) -> Vec<(String, Result<NodeStatus, Error>)> {
        self.cluster().status_of_each().await
    }

    #[deprecated = "use the methods of `cluster()`"]
    pub async fn change_members(&self, request: ClusterRequest) -> Result<NodeId, Error> {
        self.cluster().change(request).await
    }

    #[deprecated = "use the methods of `access()`"]
    pub async fn change_access(
        &self,
        operation: AccessOperation,
    ) -> Result<AccessOperationResponse, Error> {
        self.access().change(operation).await
    }

    #[deprecated = "use `access().create_key(user)`"]
    pub async fn create_key(&self, user: &str) -> Result<CreatedKey, Error> {
        self.access().create_key(user).await
    }

    #[deprecated = "use `access().who_am_i()`"]
    pub async fn who_am_i(&self) -> Result<WhoAmI, Error> {
        self.access().who_am_i().await
    }

    #[deprecated = "use `access().users()` or `access().user(name)`"]
    pub async fn users(&self, name: Option<&str>) -> Result<Vec<User>, Error> {
        Call::new(self, List::users(name.map(str::to_owned))).await
    }

    #[deprecated = "use `access().roles()` or `access().role(name)`"]
    pub async fn roles(&self, name: Option<&str>) -> Result<Vec<Role>, Error> {
        Call::new(self, List::roles(name.map(str::to_owned))).await
    }

    #[deprecated = "use `access().keys()` or `access().keys_of(user)`"]
    pub async fn keys(&self, user: Option<&str>) -> Result<Vec<KeyRecord>, Error> {
        Call::new(self, List::keys(user.map(str::to_owned))).await
    }

    #[deprecated = "use `snapshot().open()`"]
    pub async fn snapshot_open(
        &self,
        request: SnapshotOpenRequest,
    ) -> Result<SnapshotOpened, Error> {
        Call::new(self, request).await
    }

    #[deprecated = "use `snapshot().read(digest, offset_bytes)`"]
    pub async fn snapshot_read(
        &self,
        request: SnapshotReadRequest,
    ) -> Result<SnapshotPiece, Error> {
        Call::new(self, request).await
    }
}
