//! The client of the members' admin service, at the addresses that a platform provides.
//!
//! This module converts responses into the planner's types but does not interpret them. A mutating
//! call is never retried.
//!
//! Must not know: processes, pods, files.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use quorate_api::admin::v1 as pb;
use quorate_api::admin::v1::admin_client::AdminClient;
use quorate_api::admin::v1::change_response::Outcome;
use quorate_api::tls::certificate::utc;
use quorate_api::tls::{Certificate, ClientTls, Material, files, reason};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Response, Status};

use crate::crd::KvClusterStatus;
use crate::ids::{ClusterId, ClusterUuid, DirectoryId, MemberId, Slot};
use crate::observed::{
    AuthoritiesView, LogEnd, MemberView, MembershipView, MemoryView, NodeState, NodeView,
    NotServing, PortCertificate, Refusing, Role, Seen, SettingsView, Shortage, StorageView,
};
use crate::platform::auth::Declaration;
use crate::platform::io::{self, Connection, now};
use crate::platform::reports;
use crate::platform::restore::Source;

pub(super) type Client = AdminClient<Connection>;

/// The timeout of an identity call. A node responds from memory, so a delay indicates a problem.
pub(super) const IDENTITY_TIMEOUT: Duration = short_timeout(500);

/// The timeout of a linearizable read. Waiting for longer than an election does not help a pass.
pub(super) const MEMBERSHIP_TIMEOUT: Duration = short_timeout(1_500);

/// The timeout of a membership change, a join or a leader transfer.
pub(super) const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Lengthens a timeout in unit tests, where members share the operator's thread and stall with it.
const fn short_timeout(ms: u64) -> Duration {
    Duration::from_millis(if cfg!(test) { 3_000 } else { ms })
}

/// The number of entries that a member may lag behind and still count as caught up.
const LAG_MAX: u64 = 1_024;

/// The maximum age of the leader's last contact with a reachable member: two election timeouts.
const CONTACT_MS_MAX: u64 = 2_000;

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum Error {
    /// The membership has changed since the step was planned.
    #[error("{0}")]
    Conflict(String),
    /// The member rejected the request, and nothing was changed.
    #[error("{0}")]
    Refused(String),
    /// The member is not ready for the request, and nothing was changed. The step is retried.
    #[error("{0}")]
    NotYet(String),
    /// The member did not respond, so the outcome is unknown.
    #[error("{0}")]
    Unanswered(String),
}

pub(super) trait Addresses {
    /// Returns a node's admin URL, `scheme://host:port`, or `None` while it has no address.
    fn admin_url(&self, slot: Slot) -> Option<String>;
    fn peer_url(&self, slot: Slot) -> String;
    fn slot_of_peer_url(&self, url: &str) -> Option<Slot>;
    /// Returns the name that a node's certificate must have, if it differs from the URL's host.
    fn server_name(&self, slot: Slot) -> Option<String>;
}

#[derive(Clone, Debug)]
pub(super) enum Security {
    Plain,
    Encrypted {
        material: Box<Material>,
        /// Identifies `material`. Connections are reopened when it changes.
        mark: String,
    },
    /// TLS is required but unavailable for the given reason, so no call is made.
    Missing(String),
}

/// The client for the admin services of all nodes. It connects on demand, and reconnects.
#[derive(Clone, Debug)]
pub(super) struct Members<A> {
    pub addresses: A,
    /// Connections by URL, so that a node whose address changes gets a new connection.
    channels: BTreeMap<String, Connection>,
    security: Security,
    /// The users and roles from the spec, as last compared with those of the cluster.
    pub declaration: Option<Declaration>,
    /// The restore request, as last built from the spec and its Secrets.
    pub restore: Option<Source>,
}

/// A node's response to an identity query, including its process ID.
#[derive(Clone, Debug)]
pub(super) struct Answer {
    /// The planner's view of the node. The platform fills in `ready`.
    pub node: NodeView,
    pub pid: u32,
    pub name: String,
}

impl<A: Addresses> Members<A> {
    pub fn new(addresses: A) -> Members<A> {
        Members {
            addresses,
            channels: BTreeMap::new(),
            security: Security::Plain,
            declaration: None,
            restore: None,
        }
    }

    pub fn secure(&mut self, security: Security) {
        let same = match (&self.security, &security) {
            (Security::Plain, Security::Plain) => true,
            (Security::Encrypted { mark: old, .. }, Security::Encrypted { mark, .. }) => {
                old == mark
            }
            _ => false,
        };
        if !same {
            self.channels.clear();
        }
        self.security = security;
    }

    /// Drops connections to addresses that none of these nodes has any more.
    pub fn prune(&mut self, slots: &[Slot]) {
        let urls: Vec<String> = slots
            .iter()
            .filter_map(|slot| self.addresses.admin_url(*slot))
            .collect();
        self.channels.retain(|url, _| urls.contains(url));
    }

    fn client(&mut self, slot: Slot) -> Result<Client, Status> {
        self.connection(slot).map(AdminClient::new)
    }

    fn connection(&mut self, slot: Slot) -> Result<Connection, Status> {
        let url = self
            .addresses
            .admin_url(slot)
            .ok_or_else(|| Status::unavailable("it has no address yet"))?;
        if let Some(connection) = self.channels.get(&url) {
            return Ok(connection.clone());
        }
        let connection = io::connect(&url, || self.channel(slot, &url))?;
        self.channels.insert(url, connection.clone());
        Ok(connection)
    }

    fn channel(&self, slot: Slot, url: &str) -> Result<Channel, Status> {
        let endpoint = Endpoint::from_shared(url.to_owned())
            .map_err(|error| Status::internal(format!("{url} is not a valid address: {error}")))?;
        let endpoint = endpoint.connect_timeout(IDENTITY_TIMEOUT).tcp_nodelay(true);
        match &self.security {
            Security::Plain => Ok(endpoint.connect_lazy()),
            Security::Encrypted { material, .. } => {
                let material = Material {
                    server_name: self.addresses.server_name(slot),
                    ..Material::clone(material)
                };
                let tls = ClientTls::new(&material);
                let tls = tls.map_err(|error| Status::unavailable(error.to_string()))?;
                Ok(tls.connect_lazy(&endpoint))
            }
            Security::Missing(why) => Err(Status::unavailable(why.clone())),
        }
    }

    /// Makes one call to the node with this ordinal, with the timeout `limit`.
    pub async fn ask<T>(
        &mut self,
        slot: Slot,
        limit: Duration,
        call: impl AsyncFnOnce(Client) -> Result<Response<T>, Status>,
    ) -> Result<T, Error> {
        self.ask_over(slot, limit, async |to| call(AdminClient::new(to)).await)
            .await
    }

    /// Like [`Members::ask`], for any service of the admin port.
    pub async fn ask_over<T>(
        &mut self,
        slot: Slot,
        limit: Duration,
        call: impl AsyncFnOnce(Connection) -> Result<Response<T>, Status>,
    ) -> Result<T, Error> {
        let answer = match self.connection(slot) {
            Ok(connection) => limited(limit, call(connection)).await,
            Err(status) => Err(status),
        };
        answer.map_err(|status| failed(slot, &status, &self.security))
    }

    pub async fn identities(&mut self, slots: &[Slot]) -> BTreeMap<Slot, Seen<Answer>> {
        let mut asked = Vec::new();
        for slot in slots {
            let client = self.client(*slot);
            asked.push(async move { identity(client?).await });
        }
        let answers = join_all(asked).await.into_iter();
        let silent = |status: Status| Seen::Unknown(why(&status, &self.security));
        let answers = answers.map(|answer| answer.map_or_else(silent, Seen::Known));
        slots.iter().copied().zip(answers).collect()
    }

    /// Sends the status to the running members, which show it in their consoles. Failures are
    /// ignored, because nothing depends on it and the next pass sends it again.
    pub async fn brief(&mut self, status: &KvClusterStatus) {
        let listening = status.members.iter().filter(|row| row.version.is_some());
        let clients = listening.filter_map(|row| self.client(row.ordinal).ok());
        let shown = KvClusterStatus {
            conditions: status.main_conditions().cloned().collect(),
            ..status.clone()
        };
        let status = serde_json::to_string(&shown).unwrap_or_default();
        let tell = |mut client: Client| {
            let request = pb::BriefRequest {
                status: status.clone(),
            };
            limited(IDENTITY_TIMEOUT, async move { client.brief(request).await })
        };
        join_all(clients.map(tell)).await;
    }

    /// Reads the membership linearizably, from the first of these nodes that responds.
    pub async fn membership(&mut self, slots: &[Slot]) -> Seen<MembershipView> {
        let mut silence = "no member is running".to_owned();
        for slot in slots {
            let view = match self.membership_of(*slot).await {
                Ok(view) => view,
                Err(why) => {
                    silence = why;
                    continue;
                }
            };
            // Only the leader knows which followers are in contact and up to date (H68).
            let mut unasked = slots.iter().skip_while(|it| *it != slot).skip(1);
            return Seen::Known(match unasked.find(|it| Some(**it) == leader_slot(&view)) {
                Some(leader) => self.membership_of(*leader).await.unwrap_or(view),
                None => view,
            });
        }
        Seen::Unknown(silence)
    }

    /// Returns the peer URLs that the members have stored, without contacting a quorum. A ready
    /// member is up to date, so the others are only asked if there is none.
    pub async fn stored_peer_urls(
        &mut self,
        nodes: &BTreeMap<Slot, Seen<NodeView>>,
    ) -> Vec<String> {
        let known = nodes
            .iter()
            .filter_map(|(slot, it)| Some((*slot, it.known()?)));
        let mut joined = Vec::from_iter(known.filter(|(_, node)| node.state.is_joined()));
        joined.sort_by_key(|(_, node)| !node.ready);

        let mut urls = Vec::new();
        for (slot, node) in joined {
            let request = pb::MembershipRequest { local: true };
            let call = async |mut client: Client| client.membership(request).await;
            let Ok(answer) = self.ask(slot, IDENTITY_TIMEOUT, call).await else {
                continue;
            };

            urls.extend(answer.members.into_iter().flat_map(|it| it.peer_urls));
            if node.ready {
                break;
            }
        }
        urls
    }

    async fn membership_of(&mut self, slot: Slot) -> Result<MembershipView, String> {
        let request = pb::MembershipRequest { local: false };
        let call = async |mut client: Client| client.membership(request).await;
        let answer = self.ask(slot, MEMBERSHIP_TIMEOUT, call).await;
        view(&self.addresses, &answer.map_err(|error| error.to_string())?)
            .map_err(|why| format!("ordinal {slot} sent an invalid response: {why}"))
    }
}

pub(super) fn leader_slot(view: &MembershipView) -> Option<Slot> {
    view.leader
        .and_then(|leader| view.members.get(&leader))
        .and_then(|member| member.slot)
}

async fn limited<T>(
    limit: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Status> {
    match io::within(limit, call).await {
        Some(answer) => answer.map(Response::into_inner),
        None => Err(Status::deadline_exceeded(format!(
            "no response within {limit:?}"
        ))),
    }
}

/// Converts the response to a membership change into a result.
pub(super) fn settle(through: Slot, answer: pb::ChangeResponse) -> Result<(), Error> {
    match answer.outcome {
        Some(Outcome::Changed(_)) => Ok(()),
        Some(Outcome::ConfigChanged(now)) => Err(Error::Conflict(format!(
            "the membership has changed and is now at config index {}",
            now.config_index
        ))),
        Some(Outcome::Refused(refused)) => Err(match refused.reason() {
            pb::Refusal::NotReady | pb::Refusal::ChangeInProgress => Error::NotYet(refused.message),
            _ => Error::Refused(refused.message),
        }),
        None => Err(Error::Unanswered(format!(
            "ordinal {through} sent an empty response"
        ))),
    }
}

fn failed(slot: Slot, status: &Status, security: &Security) -> Error {
    let text = format!("ordinal {slot}: {}", why(status, security));
    match status.code() {
        Code::InvalidArgument | Code::FailedPrecondition | Code::AlreadyExists | Code::NotFound => {
            Error::Refused(text)
        }
        _ => Error::Unanswered(text),
    }
}

/// Returns the most useful message of a gRPC status. If a member rejects the validity period of a
/// certificate that is valid by the local clock, the message points out the clock skew.
fn why(status: &Status, security: &Security) -> String {
    let mut text = status.message().to_owned();
    let mut cause = std::error::Error::source(status);
    while let Some(inner) = cause {
        text = inner.to_string();
        cause = inner.source();
    }
    if reason::is_about_time(&text)
        && let Some(shown) = shown(security)
        && (shown.not_before_s..=shown.not_after_s).contains(&(now().0 / 1000))
    {
        return format!(
            "its clock differs from the operator's: it rejects a certificate that is valid from \
             {} until {}. Synchronize the clocks of both nodes with NTP",
            utc(shown.not_before_s),
            utc(shown.not_after_s)
        );
    }
    if text.is_empty() {
        status.code().description().to_owned()
    } else {
        reason::verdict_within(&text).map_or(text, |verdict| verdict.text)
    }
}

fn shown(security: &Security) -> Option<Certificate> {
    let Security::Encrypted { material, .. } = security else {
        return None;
    };
    let (leaf, _) = material.identity.as_ref()?;
    let chain = files::certificates(&leaf.name, &leaf.bytes).ok()?;
    Certificate::parse(chain.first()?).ok()
}

async fn identity(mut client: Client) -> Result<Answer, Status> {
    let call = async { client.identity(pb::IdentityRequest {}).await };
    let answer = limited(IDENTITY_TIMEOUT, call).await?;
    let state = state(&answer)?;
    // Versions before 0.3.0 report only their state.
    let damage = match answer.damage.as_str() {
        "" => (answer.state() == pb::State::Repairing).then(|| "a log is damaged".to_owned()),
        report => Some(report.to_owned()),
    };
    let directory = Some(answer.directory_id)
        .filter(|id| !id.is_empty())
        .map(DirectoryId);
    let room = answer.room.unwrap_or_default();
    let node = NodeView {
        state,
        directory,
        epoch: answer.epoch,
        log: LogEnd {
            term: answer.last_log_term,
            index: answer.last_log_index,
        },
        version: answer.version,
        feature_level: answer.feature_level.max(1),
        ready: false,
        not_serving: (!answer.serving_problem.is_empty()).then(|| NotServing {
            is_cluster_stalled: answer.serving == "stalled",
            reason: (answer.serving_problem.trim_start_matches("quorate: ")).to_owned(),
        }),
        is_quarantined: answer.quarantined,
        settings: SettingsView {
            digest: Some(answer.config_hash).filter(|digest| !digest.is_empty()),
            problem: Some(answer.config_problem).filter(|problem| !problem.is_empty()),
        },
        certificates: answer.certificates.into_iter().map(port).collect(),
        memory: (room.memory_needed > 0).then_some(MemoryView {
            limit_bytes: room.memory_limit,
            start_limit_bytes: room.memory_limit_at_start,
            needed_bytes: room.memory_needed,
        }),
        storage: (room.quota > 0).then_some(StorageView {
            in_use_bytes: room.in_use,
            quota_bytes: room.quota,
        }),
        is_disk_stalled: room.disk_stalled,
        damage,
        shortage: match room.shortage() {
            _ if room.exhausted_memory > 0 => Some(Shortage::Memory {
                bytes: room.exhausted_memory,
            }),
            pb::Shortage::Unspecified => None,
            pb::Shortage::Quota => Some(Shortage::Quota { bytes: room.quota }),
            pb::Shortage::Disk => Some(Shortage::Disk { bytes: room.disk }),
        },
        backup: answer.backup.as_ref().and_then(reports::backup),
        restore: answer.restore.map(reports::restore),
    };
    Ok(Answer {
        node,
        pid: answer.pid,
        name: answer.name,
    })
}

fn port(certificate: pb::PortCertificate) -> (String, PortCertificate) {
    let seen = PortCertificate {
        serial: certificate.serial,
        bundle: certificate.bundle_hash,
    };
    (certificate.port, seen)
}

fn state(answer: &pb::IdentityResponse) -> Result<NodeState, Status> {
    let cluster_uuid = answer.cluster_uuid.parse::<ClusterUuid>().ok();
    let member = Some(MemberId(answer.member_id)).filter(|member| member.0 != 0);
    let both = || {
        cluster_uuid.zip(member).ok_or_else(|| {
            Status::internal(
                "it reports being a member, but without a member ID or cluster identity",
            )
        })
    };
    let refusing = |why| NodeState::Refusing {
        cluster_uuid,
        member,
        why,
        message: answer.detail.clone(),
    };
    Ok(match answer.state() {
        pb::State::Unjoined => NodeState::Unjoined,
        pb::State::Joined => {
            let (cluster_uuid, member) = both()?;
            NodeState::Joined {
                cluster_uuid,
                member,
            }
        }
        pb::State::Removed => {
            let (cluster_uuid, member) = both()?;
            NodeState::Removed {
                cluster_uuid,
                member,
            }
        }
        pb::State::Repairing => refusing(Refusing::Busy),
        pb::State::Refusing => refusing(Refusing::RolledBack),
        pb::State::Fenced => refusing(Refusing::Fenced),
        pb::State::Unspecified => {
            return Err(Status::internal(
                "it reports a state that this operator does not recognize",
            ));
        }
    })
}

fn view(
    addresses: &impl Addresses,
    answer: &pb::MembershipResponse,
) -> Result<MembershipView, String> {
    let leader = Some(MemberId(answer.leader)).filter(|leader| leader.0 != 0);
    let cluster_uuid = answer
        .cluster_uuid
        .parse()
        .map_err(|error| format!("{error}"))?;
    let mut members = BTreeMap::new();
    for member in &answer.members {
        let id = MemberId(member.id);
        let role = match member.role() {
            pb::Role::Voter => Role::Voter,
            pb::Role::Learner => Role::Learner,
            pb::Role::Unspecified => return Err(format!("member {id} has no role")),
        };
        let lag = answer.commit.saturating_sub(member.matched);
        let leads = leader == Some(id);
        let mut urls = member.peer_urls.iter();
        members.insert(
            id,
            MemberView {
                slot: urls.find_map(|url| addresses.slot_of_peer_url(url)),
                role,
                caught_up: leads || lag <= LAG_MAX,
                in_contact: leads
                    || member
                        .last_contact_ms
                        .is_some_and(|ms| ms <= CONTACT_MS_MAX),
                lag: if leads { 0 } else { lag },
                db_size_bytes: u64::try_from(member.db_size_bytes).unwrap_or(0),
            },
        );
    }
    Ok(MembershipView {
        cluster_uuid,
        config_index: answer.config_index,
        epoch: answer.epoch,
        term: answer.term,
        leader,
        changing: !answer.settled,
        cluster_id: ClusterId(answer.cluster_id),
        revision: Some(answer.revision).filter(|revision| *revision > 0),
        authorities: answer.authorities.clone().map(|recorded| AuthoritiesView {
            trusted: recorded.trusted,
            dropped: recorded.dropped,
        }),
        members,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::certificates::{Authority, ClusterNames, Holder, Use};
    use crate::platform::local::Ports;
    use quorate_api::tls::client::Pem;

    fn member(id: u64, url: &str, matched: u64, last_contact_ms: Option<u64>) -> pb::Member {
        pb::Member {
            id,
            peer_urls: vec![url.to_owned()],
            role: pb::Role::Voter.into(),
            matched,
            last_contact_ms,
            ..pb::Member::default()
        }
    }

    #[test]
    fn membership_response_yields_each_members_contact_lag_and_ordinal() {
        let answer = pb::MembershipResponse {
            cluster_uuid: uuid::Uuid::nil().to_string(),
            leader: 1,
            commit: 5_000,
            settled: true,
            members: vec![
                member(1, "http://127.0.0.1:2380", 0, None),
                member(2, "http://127.0.0.1:2390", 4_000, Some(100)),
                member(3, "http://elsewhere:1", 10, Some(60_000)),
                member(4, "http://127.0.0.1:2410", 5_000, None),
            ],
            ..pb::MembershipResponse::default()
        };
        let view = view(&Ports::from_base(2379).unwrap(), &answer).unwrap();
        let facts = |id| {
            let member: &MemberView = &view.members[&MemberId(id)];
            (
                member.slot.map(|slot| slot.0),
                member.caught_up,
                member.in_contact,
                member.lag,
            )
        };
        assert_eq!(facts(1), (Some(0), true, true, 0));
        assert_eq!(facts(2), (Some(1), true, true, 1_000));
        assert_eq!(facts(3), (None, false, false, 4_990));
        assert_eq!(facts(4), (Some(3), true, false, 0));
        assert!(!view.changing);
    }

    #[test]
    fn inconsistent_node_identity_response_is_treated_as_unknown() {
        let joined = pb::IdentityResponse {
            state: pb::State::Joined.into(),
            ..pb::IdentityResponse::default()
        };
        assert!(state(&joined).is_err());
        assert!(state(&pb::IdentityResponse::default()).is_err());
        let unjoined = pb::IdentityResponse {
            state: pb::State::Unjoined.into(),
            ..pb::IdentityResponse::default()
        };
        assert_eq!(state(&unjoined).unwrap(), NodeState::Unjoined);
    }

    #[test]
    fn membership_change_response_maps_to_success_conflict_or_rejection() {
        let change = |outcome| settle(Slot(0), pb::ChangeResponse { outcome });
        assert!(change(Some(Outcome::Changed(pb::Changed::default()))).is_ok());
        let moved = Outcome::ConfigChanged(pb::ConfigChanged { config_index: 7 });
        assert!(matches!(change(Some(moved)), Err(Error::Conflict(text)) if text.contains('7')));
        let refused = Outcome::Refused(pb::Refused {
            reason: pb::Refusal::WouldLoseQuorum.into(),
            message: "wait".into(),
        });
        assert!(matches!(change(Some(refused)), Err(Error::Refused(text)) if text == "wait"));
        for early in [pb::Refusal::NotReady, pb::Refusal::ChangeInProgress] {
            let early = Outcome::Refused(pb::Refused {
                reason: early.into(),
                message: "wait until it has caught up".into(),
            });
            assert!(
                matches!(change(Some(early)), Err(Error::NotYet(_))),
                "that is progress, and no problem"
            );
        }
        assert!(matches!(change(None), Err(Error::Unanswered(_))));
        let lost = failed(Slot(0), &Status::unavailable("gone"), &Security::Plain);
        assert!(matches!(lost, Error::Unanswered(text) if text == "ordinal 0: gone"));
    }

    #[test]
    fn expiry_error_for_a_locally_valid_certificate_reports_clock_skew() {
        let refusal = Status::unavailable("received fatal alert: CertificateExpired");
        let names = ClusterNames {
            cluster: "orders".to_owned(),
            namespace: "data".to_owned(),
            domain: None,
            peer_service: "orders-peers".to_owned(),
            client_services: Vec::new(),
        };
        let issued = |at_s| {
            let authority =
                Authority::create(&names, Use::Peer, at_s, 1_000).expect("an authority");
            let leaf = authority.issue(&names, Holder::Operator, at_s, 1_000);
            let pem = |text: String| Pem {
                name: "leaf".to_owned(),
                bytes: text.into_bytes(),
            };
            let leaf = leaf.expect("a leaf");
            Security::Encrypted {
                material: Box::new(Material {
                    identity: Some((pem(leaf.certificate_pem), pem(leaf.key_pem))),
                    ..Material::default()
                }),
                mark: String::new(),
            }
        };
        let now_s = now().0 / 1000;
        let text = why(&refusal, &issued(now_s));
        assert!(
            text.contains("its clock differs from the operator's"),
            "{text}"
        );
        let text = why(&refusal, &issued(now_s - 2_000));
        assert!(text.contains("our certificate has expired"), "{text}");
    }
}
