//! etcd's Cluster service. It shares its implementation with the admin service, but has no
//! compare-and-set.

use super::call::Call;
use super::errors::Status;
use super::permissions::Request;
use quorate_member::peer::MemberChange;
use quorate_member::{AdminError, MemberStatus, MembershipView};
use std::sync::Arc;

impl Call<'_> {
    /// Changes the membership for the caller.
    pub(super) async fn change(self, change: MemberChange) -> Result<MembershipView, AdminError> {
        let handle = &self.client.service.handle;
        handle.change_members(self.client.author(), change).await
    }

    /// Adds a member, like etcd's `MemberAdd`. Returns its ID, which is derived from its URLs and
    /// the time, and the new membership.
    pub async fn member_add(
        self,
        peer_urls: Vec<String>,
        learner: bool,
    ) -> Result<(u64, MembershipView), Status> {
        let _entered = self.enter(Request::MemberChange).await?;
        let id = self.client.service.handle.new_member_id(&peer_urls);
        let add = MemberChange::Add {
            id,
            peer_urls,
            learner,
            expected: None,
        };
        Ok((id, self.change(add).await?))
    }

    /// Removes a member and returns the new membership, like etcd's `MemberRemove`.
    pub async fn member_remove(self, id: u64) -> Result<MembershipView, Status> {
        let _entered = self.enter(Request::MemberChange).await?;
        let expected = None;
        Ok(self.change(MemberChange::Remove { id, expected }).await?)
    }

    /// Replaces a member's peer URLs and returns the new membership, like etcd's `MemberUpdate`.
    pub async fn member_update(
        self,
        id: u64,
        peer_urls: Vec<String>,
    ) -> Result<MembershipView, Status> {
        let _entered = self.enter(Request::MemberChange).await?;
        Ok(self.change(MemberChange::Update { id, peer_urls }).await?)
    }

    /// Promotes a learner to a voter and returns the new membership, like etcd's `MemberPromote`.
    pub async fn member_promote(self, id: u64) -> Result<MembershipView, Status> {
        let _entered = self.enter(Request::MemberChange).await?;
        let expected = None;
        Ok(self.change(MemberChange::Promote { id, expected }).await?)
    }

    /// Returns the members, ordered by ID. For a keyspace's client, each member's URLs are replaced
    /// by its partition's endpoints, which stay valid if the keyspace moves to another cluster.
    pub async fn member_list(self, linearizable: bool) -> Result<Arc<MemberStatus>, Status> {
        let entered = self.enter(Request::MemberList).await?;
        let handle = &self.client.service.handle;
        if linearizable {
            handle.read_barrier().await?;
        }

        let mut status = handle.status();
        if let Some(endpoints) = entered.scope.endpoints() {
            let members = Arc::make_mut(&mut Arc::make_mut(&mut status).members);
            members
                .iter_mut()
                .for_each(|member| member.client_urls.clone_from(endpoints));
        }
        Ok(status)
    }
}
