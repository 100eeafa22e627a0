//! Test helpers for membership changes.

use crate::peer::MemberChange;
use crate::{AdminError, Handle, MembershipView};
use quorate_kv::Caller;

/// A member to be added.
#[derive(Clone)]
pub(super) struct MemberAdd {
    /// The member ID, or `None` to derive it as etcd does.
    pub(super) id: Option<u64>,
    pub(super) peer_urls: Vec<String>,
    pub(super) learner: bool,
    pub(super) expected: Option<u64>,
}

type Outcome<T = MembershipView> = Result<T, AdminError>;

impl Handle {
    async fn change(&self, change: MemberChange) -> Outcome {
        self.change_members(&Caller::NODE, change).await
    }

    pub(super) async fn member_add(&self, add: MemberAdd) -> Outcome<(u64, MembershipView)> {
        let id = add.id.unwrap_or_else(|| self.new_member_id(&add.peer_urls));
        let added = self.change(MemberChange::Add {
            id,
            peer_urls: add.peer_urls,
            learner: add.learner,
            expected: add.expected,
        });
        Ok((id, added.await?))
    }

    pub(super) async fn member_promote(&self, id: u64, expected: Option<u64>) -> Outcome {
        self.change(MemberChange::Promote { id, expected }).await
    }

    pub(super) async fn member_remove(&self, id: u64, expected: Option<u64>) -> Outcome {
        self.change(MemberChange::Remove { id, expected }).await
    }

    pub(super) async fn member_update(&self, id: u64, peer_urls: Vec<String>) -> Outcome {
        self.change(MemberChange::Update { id, peer_urls }).await
    }
}
