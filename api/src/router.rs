//! Routes requests to the partitions of a keyspace by key prefix.
//!
//! [`Client::router`] returns the router that a client uses for its own requests. A program that
//! calls [`Client::read`] or [`Client::write`] must pick the client with [`Router::for_key`]. After
//! an error for which [`is_outdated`] is true, the program must reconnect and retry.

use crate::client::{self, Client, Endpoint, Error, Kind, Options};
use crate::keyspace::v1::{Partition, Routes, RoutesRequest};
use crate::routes::{self, Piece, Table};
use tonic::body::Body;
use tonic::client::GrpcService;
use tonic::{Code, Response, Status};

/// One [`Client`] for each partition of a keyspace.
#[derive(Debug)]
pub struct Router {
    table: Option<Table>,
    /// One client per partition, in routing table order. Without a table, there is one client.
    clients: Vec<Client>,
}

impl Router {
    /// Reads the routing table from any partition, authenticating with the certificate in
    /// `options`. Without a table, every key goes to the endpoints in `options`.
    pub async fn connect(options: &Options) -> Result<Self, Error> {
        let client = Client::new(options)?.without_routing();
        let routes = client.query_without_login(read_routes).await?;
        Self::of(client, routes)
    }

    /// Creates a router from a routing table that the caller read from the endpoints in `options`.
    pub fn new(options: &Options, routes: Option<Routes>) -> Result<Self, Error> {
        Self::of(Client::new(options)?.without_routing(), routes)
    }

    /// Creates a router from a table that the client `own` has read. `own` must have routing off.
    pub(crate) fn of(own: Client, routes: Option<Routes>) -> Result<Self, Error> {
        let Some(routes) = routes.filter(|it| routes::is_routed(&it.partitions)) else {
            let table = None;
            let clients = vec![own];
            return Ok(Self { table, clients });
        };
        let table = Table::new(routes).map_err(|reason| Error::BadEndpoint {
            endpoint: Vec::from_iter(own.endpoints()).join(","),
            reason,
        })?;
        let client = |(index, partition): (usize, &Partition)| match table.is_own(index) {
            true => Ok(own.clone()),
            false => own.for_cluster(partition.endpoints.clone()),
        };
        let clients = table.partitions().iter().enumerate().map(client);
        let clients = clients.collect::<Result<_, _>>()?;
        let table = Some(table);
        Ok(Self { table, clients })
    }

    /// Returns the client of the partition that stores a key. Grant the key's lease there too.
    pub fn for_key(&self, key: &[u8]) -> &Client {
        &self.clients[self.owner(key)]
    }

    /// Returns the position in [`Self::partitions`] of the partition that stores a key.
    pub fn owner(&self, key: &[u8]) -> usize {
        self.table.as_ref().map_or(0, |table| table.owner(key))
    }

    /// Returns each partition's name and client, or one unnamed client if there is no table.
    pub fn partitions(&self) -> impl Iterator<Item = (Option<&str>, &Client)> {
        let name = |index: usize| Some(&*self.table.as_ref()?.partitions()[index].name);
        (0..self.clients.len()).map(name).zip(&self.clients)
    }

    /// Splits a key range into the parts that each partition stores, in key order.
    pub fn split(&self, key: &[u8], range_end: &[u8]) -> Vec<(&Client, Piece)> {
        let whole = || Piece {
            partition: 0,
            key: key.to_vec().into(),
            range_end: range_end.to_vec().into(),
        };
        let pieces = match &self.table {
            Some(table) => table.split(key, range_end),
            None => vec![whole()],
        };
        let with_client = |piece: Piece| (&self.clients[piece.partition], piece);
        pieces.into_iter().map(with_client).collect()
    }
}

/// Reads the routing table of the caller's keyspace. Returns `None` if the server is etcd.
pub(crate) async fn read_routes<T>(channel: T) -> Result<Response<Option<Routes>>, Status>
where
    T: GrpcService<Body, ResponseBody = Body>,
{
    match client::keyspaces(channel).routes(RoutesRequest {}).await {
        Err(status) if status.code() == Code::Unimplemented => Ok(Response::new(None)),
        result => result.map(|response| response.map(|it| it.routes)),
    }
}

/// Returns whether a request failed, with no effect, because the routing table is out of date.
pub fn is_outdated(error: &Error) -> bool {
    matches!(error.kind(), Kind::Moved | Kind::WrongPartition)
}

/// Rejects endpoints without TLS for a client that uses TLS, which would expose its credentials.
pub fn check_security(options: &Options, endpoints: &[String]) -> Result<(), Error> {
    match endpoints.iter().find(|url| is_secure(url) != Some(true)) {
        Some(plain) if uses_tls(options) => Err(Error::BadEndpoint {
            endpoint: plain.clone(),
            reason: "the cluster sends this client to an endpoint without TLS; give every \
                     member and partition an https endpoint"
                .to_owned(),
        }),
        _ => Ok(()),
    }
}

pub(crate) fn uses_tls(options: &Options) -> bool {
    let mut schemes = options.endpoints.iter().map(|url| is_secure(url));
    schemes.any(|scheme| scheme.unwrap_or(options.tls.is_some()))
}

fn is_secure(url: &str) -> Option<bool> {
    Endpoint::parse_url(url).ok()?.0.is_secure()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn router(first: &str) -> Result<Router, Error> {
        let partition = |name: &str, prefixes: &[&'static str]| Partition {
            name: name.to_owned(),
            endpoints: vec![format!("http://{name}:2379")],
            prefixes: prefixes.iter().map(|it| (*it).into()).collect(),
        };
        let routes = Routes {
            partition: "main".to_owned(),
            partitions: vec![partition("main", &[]), partition("orders", &["orders/"])],
        };
        let options = Options {
            endpoints: vec![first.to_owned()],
            ..Options::default()
        };
        Router::new(&options, Some(routes))
    }

    #[test]
    fn router_routes_by_prefix_and_reuses_its_initial_endpoint() {
        let router = router("tunnel:1").unwrap();
        let endpoint = |client: &Client| String::from_iter(client.endpoints());
        assert_eq!(endpoint(router.for_key(b"orders/1")), "http://orders:2379");
        let all = router.split(b"\0", b"\0");
        let all = Vec::from_iter(all.iter().map(|(client, _)| endpoint(client)));
        assert_eq!(all, ["tunnel:1", "http://orders:2379", "tunnel:1"]);
    }

    #[test]
    fn a_client_with_tls_is_not_sent_to_a_plain_endpoint() {
        let error = router("https://main:2379").unwrap_err().to_string();
        assert!(error.contains("without TLS"), "{error}");
    }
}
