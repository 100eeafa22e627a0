//! Finds the members of every partition, and reads their load counters around an interval.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use quorate_api::client::{Endpoint, Error, Kind};
use quorate_api::etcdserverpb::{MemberListRequest, MemberListResponse};
use quorate_api::inspect::v1::{LoadRequest, LoadResponse};
use tonic::Code;

use super::ranking::Ranking;
use crate::client::{Client, boxed, rpc};
use crate::failure::Failure;
use crate::output::hex;

const WHAT: &str = "reading the load";

/// The load of one interval.
#[derive(Default)]
pub struct Measurement {
    pub ranking: Ranking,
    /// The names of the members whose load is included.
    pub members: Vec<String>,
    /// The name of each other member, and the reason why it is missing.
    pub unreachable: Vec<(String, String)>,
}

/// The members of the cluster, or of all clusters that store the caller's keyspace.
pub struct Members(Vec<Cluster>);

struct Cluster {
    client: Client,
    list: MemberListResponse,
    /// A client for each URL. It keeps its connection, so that a load balancer sends both readings
    /// of an interval to the same member.
    connections: BTreeMap<String, Client>,
}

/// A member's counters at the start and at the end of an interval.
type Readings = Result<[LoadResponse; 2], tonic::Status>;

impl Members {
    pub async fn find(client: &Client) -> Result<Self, Failure> {
        let hint = "This command needs no quorum, but logging in with a password does";
        let router = client.router().await.map_err(|failure| failure.and(hint))?;
        let clusters = router.partitions().map(async |(_, api)| {
            let client = Client::of(api);
            let list = match list_members(&client).await {
                // A learner reports its load, but does not list the members.
                Err(error) if error.kind() == Kind::Learner => MemberListResponse::default(),
                list => list.map_err(client.explain(WHAT))?,
            };
            // An update must not wait long for a member that hangs.
            let client = Client::of(&api.clone().with_timeout(api.timeout() / 2));
            Ok(Cluster {
                client,
                list,
                connections: BTreeMap::new(),
            })
        });
        try_join_all(clusters).await.map(Self)
    }

    /// Measures the load during the next interval. Returns `None` if the members do not count it.
    pub async fn measure(&mut self, interval: Duration) -> Result<Option<Measurement>, Failure> {
        let all = join_all(self.0.iter_mut().map(|it| it.read(interval))).await;
        let mut measurement = Measurement::default();
        for (cluster, readings) in self.0.iter().zip(&all) {
            measurement.add(&cluster.list, readings);
        }
        if !measurement.members.is_empty() {
            measurement.members.sort();
            measurement.unreachable.sort();
            return Ok(Some(measurement));
        }
        let mut text = format!("{WHAT}: no member has reported it.");
        for (url, readings) in all.iter().flatten() {
            match readings {
                Err(status) if status.code() == Code::Unimplemented => return Ok(None),
                Err(status) if status.code() == Code::InvalidArgument => {
                    let failure = Failure::refused(format!("{WHAT}: {}", status.message()));
                    return Err(failure.and("Check the user name and the password"));
                }
                Err(status) => text += &format!("\n{url}: {}", status.message()),
                Ok(_) => {}
            }
        }
        Err(Failure::refused(
            text + "\nCheck the members with `quorate status`, or raise --timeout.",
        ))
    }
}

impl Cluster {
    /// Reads the counters at the given and the advertised URLs, and refreshes the member list.
    async fn read(&mut self, interval: Duration) -> BTreeMap<String, Readings> {
        let advertised = self.list.members.iter().flat_map(|it| &it.client_urls);
        let urls = self
            .client
            .api
            .endpoints()
            .chain(advertised.map(String::as_str));
        let urls = BTreeSet::from_iter(urls.map(str::to_owned));
        self.connections.retain(|url, _| urls.contains(url));
        let mut all = BTreeMap::new();
        for url in urls {
            match self.client.api.with_endpoints(vec![url.clone()]) {
                Ok(api) => {
                    self.connections.entry(url).or_insert(Client { api });
                }
                Err(error) => {
                    all.insert(url, Err(tonic::Status::unavailable(error.to_string())));
                }
            }
        }
        let reading = self
            .connections
            .iter()
            .map(async |(url, client)| (url.clone(), read_twice(client, url, interval).await));
        let listing = tokio::time::timeout(interval, list_members(&self.client));
        let (readings, list) = tokio::join!(join_all(reading), listing);
        if let Ok(Ok(list)) = list {
            self.list = list;
        }
        all.extend(readings);
        all
    }
}

async fn list_members(client: &Client) -> Result<MemberListResponse, Error> {
    let request = MemberListRequest {
        linearizable: false,
    };
    boxed::query(&client.api, rpc!(cluster.member_list(request))).await
}

async fn read_twice(client: &Client, url: &str, interval: Duration) -> Readings {
    let endpoint = Endpoint::parse(url).map_err(tonic::Status::invalid_argument)?;
    let read_once = || client.ask(&endpoint, rpc!(inspect.load(LoadRequest {})));
    let read = async || match read_once().await {
        // The token can expire during a long interval. The next call logs in again.
        Err(status) if status.code() == Code::Unauthenticated => read_once().await,
        result => result,
    };
    let before = read().await?;
    tokio::time::sleep(interval).await;
    let after = read().await?;
    if after.member_id != before.member_id || after.uptime_us <= before.uptime_us {
        return Err(tonic::Status::unavailable(
            "it restarted during the interval",
        ));
    }
    Ok([before, after])
}

impl Measurement {
    /// Adds each member of one cluster once, however many URLs lead to it.
    fn add(&mut self, list: &MemberListResponse, readings: &BTreeMap<String, Readings>) {
        let mut by_id = BTreeMap::new();
        for [before, after] in readings.values().flatten() {
            if list
                .header
                .is_none_or(|it| it.cluster_id == after.cluster_id)
            {
                by_id.insert(after.member_id, (before, after));
            }
        }
        let name = |id: u64| {
            let member = list
                .members
                .iter()
                .find(|member| member.id == id && !member.name.is_empty());
            member.map_or_else(|| hex(id), |member| member.name.clone())
        };
        for (id, (before, after)) in &by_id {
            self.ranking.add(before, after);
            self.members.push(name(*id));
        }
        for member in list.members.iter().filter(|it| !by_id.contains_key(&it.id)) {
            let mut urls = member.client_urls.iter();
            let reason = match urls.find_map(|url| readings.get(url)?.as_ref().err()) {
                Some(status) if status.code() == Code::Unimplemented => {
                    "its version does not count load"
                }
                Some(status) => status.message(),
                None => "no known URL leads to it; add it to --endpoints",
            };
            self.unreachable.push((name(member.id), reason.to_owned()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_api::etcdserverpb::{Member, ResponseHeader};

    #[test]
    fn each_member_is_counted_once_or_named_as_missing() {
        let member = |id| Member {
            id,
            name: format!("m{id}"),
            client_urls: vec![format!("url{id}")],
            ..Member::default()
        };
        let list = MemberListResponse {
            header: Some(ResponseHeader::default()),
            members: (1..=3).map(member).collect(),
        };
        let read = |cluster_id, member_id| {
            [1, 2].map(|uptime_us| LoadResponse {
                cluster_id,
                member_id,
                uptime_us,
                ..LoadResponse::default()
            })
        };
        let readings = BTreeMap::from([
            ("alias".to_owned(), Ok(read(0, 1))),
            ("url1".to_owned(), Ok(read(0, 1))),
            ("url2".to_owned(), Err(tonic::Status::unimplemented(""))),
            ("url3".to_owned(), Ok(read(7, 3))),
        ]);
        let mut measurement = Measurement::default();
        measurement.add(&list, &readings);
        assert_eq!(measurement.members, ["m1"]);
        let [old, foreign] = &measurement.unreachable[..] else {
            panic!("{:?}", measurement.unreachable);
        };
        assert!(old.0 == "m2" && old.1.contains("version"));
        assert!(foreign.0 == "m3" && foreign.1.contains("--endpoints"));
    }
}
