//! Applies the steps of a keyspace through the admin port of one member of each cluster.
//!
//! Must not know: the planner's rules, how the member was chosen.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_api::keyspace::v1 as pb;
use quorate_api::limits::RESPONSE_BYTES_MAX;
use tonic::{Code, Response, Status};

use super::io::now;
use super::keyspace_pass::Applied;
use super::members::{Addresses, CHANGE_TIMEOUT, Client, Error, MEMBERSHIP_TIMEOUT, Members};
use super::mover::{Mover, Side};
use crate::ids::Slot;
use crate::keyspace::Call;
use crate::keyspace::moving::Outcome;

/// How long one reconcile pass copies the data of a moving keyspace. The next pass continues.
const COPY_MS: i64 = 10_000;
/// The timeout of an export. It is long because a checksum reads the whole partition.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(40);

/// The connection to the one member of a cluster that receives the keyspace RPCs.
pub(super) struct Contact<A> {
    pub cluster: String,
    pub members: Members<A>,
    pub slot: Slot,
}

impl<A: Addresses> Contact<A> {
    async fn ask<T>(
        &mut self,
        limit: Duration,
        call: impl AsyncFnOnce(Client) -> Result<Response<T>, Status>,
    ) -> Result<T, Error> {
        let explained = async |client| {
            call(client).await.map_err(|status| match status.code() {
                Code::Unimplemented => Status::failed_precondition(
                    "its version has no keyspaces. Upgrade the cluster with spec.version",
                ),
                _ => status,
            })
        };
        let answer = self.members.ask(self.slot, limit, explained).await;
        answer.map_err(|error| match error {
            Error::Refused(why) => Error::Refused(format!("KvCluster {}, {why}", self.cluster)),
            other => Error::Unanswered(format!("KvCluster {}, {other}", self.cluster)),
        })
    }

    /// Looks up the keyspace with this name in the member's cluster.
    pub async fn read(&mut self, name: &str) -> Result<pb::ListResponse, Error> {
        let request = pb::ListRequest {
            name: name.to_owned(),
            credentials: false,
        };
        let list = async |mut client: Client| {
            match client.list_keyspaces(request).await {
                // A member too old to know this RPC implies that its cluster has no keyspaces.
                Err(status) if status.code() == Code::Unimplemented => {
                    Ok(Response::new(pb::ListResponse::default()))
                }
                other => other,
            }
        };
        self.members.ask(self.slot, MEMBERSHIP_TIMEOUT, list).await
    }
}

impl<A: Addresses> Side for Contact<A> {
    type Error = Error;

    async fn list(&mut self, request: pb::ListRequest) -> Result<pb::ListResponse, Error> {
        let list = async |mut client: Client| client.list_keyspaces(request).await;
        self.ask(CHANGE_TIMEOUT, list).await
    }

    async fn set(&mut self, request: pb::SetRequest) -> Result<(), Error> {
        let set = async |mut client: Client| client.set_keyspace(request).await;
        self.ask(CHANGE_TIMEOUT, set).await.map(drop)
    }

    async fn export(&mut self, request: pb::ExportRequest) -> Result<pb::ExportResponse, Error> {
        let export = async |client: Client| {
            let mut client = client.max_decoding_message_size(RESPONSE_BYTES_MAX);
            client.export_keyspace(request).await
        };
        self.ask(EXPORT_TIMEOUT, export).await
    }

    async fn step(&mut self, request: pb::MoveRequest) -> Result<(), Error> {
        let step = async |mut client: Client| client.move_keyspace(request).await;
        self.ask(CHANGE_TIMEOUT, step).await.map(drop)
    }

    /// On Kubernetes, the only client is a certificate whose name contains the resource's UID.
    /// `quorate up` compares the declared passwords of its client before it starts the mover.
    async fn unverified_users(&mut self) -> Result<Vec<String>, Error> {
        Ok(Vec::new())
    }
}

/// Makes an admin RPC that the keyspace planner has chosen. `contacts` is keyed by cluster name.
pub(super) async fn apply<A: Addresses>(
    contacts: &mut BTreeMap<String, Contact<A>>,
    call: &Call,
) -> Result<Applied, Error> {
    let unread = || Error::Conflict("the cluster was not read".to_owned());
    match call {
        Call::Set(cluster, request) => {
            let contact = contacts.get_mut(cluster).ok_or_else(unread)?;
            contact.set(request.clone()).await?;
            Ok(Applied::Done)
        }
        Call::Remove(cluster, request) => {
            let remove = async |mut client: Client| client.remove_keyspace(request.clone()).await;
            let contact = contacts.get_mut(cluster).ok_or_else(unread)?;
            contact.ask(CHANGE_TIMEOUT, remove).await?;
            Ok(Applied::Done)
        }
        Call::Move { from, to, order } => {
            let mut source = None;
            let mut target = None;
            for (name, contact) in contacts {
                if name == from {
                    source = Some(contact);
                } else if name == to {
                    target = Some(contact);
                }
            }
            let (source, target) = source.zip(target).ok_or_else(unread)?;
            let mover = Mover {
                order,
                source,
                target,
            };
            let until = now().0 + COPY_MS;
            let explained = |why| format!("The move from {from} to {to} cannot continue: {why}");
            match mover.run(|_, _| now().0 < until).await? {
                Outcome::Moved => Ok(Applied::Moved),
                Outcome::Canceled => Ok(Applied::Done),
                Outcome::Unfinished => Ok(Applied::Unfinished),
                Outcome::Waiting(why) => Err(Error::NotYet(explained(why))),
                Outcome::Failed(why) => Err(Error::Refused(explained(why))),
            }
        }
    }
}
