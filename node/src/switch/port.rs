//! Tracks where each client connection leads, and closes those that lead to the wrong store.
//!
//! Must not know: sockets, stages.

use quorate_base::env::locks::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;
use std::net::IpAddr;
use std::sync::Arc;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

/// What happens to a connection to the client port.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Route {
    /// It is accepted but not read, so that a gRPC client waits instead of backing off.
    #[default]
    Hold,
    /// Its bytes pass through to the first of these URLs that accepts it.
    Pass(Vec<String>),
    /// This member serves it.
    Serve,
}

/// The client connections of a node that takes part in a switch.
#[derive(Default)]
pub struct Port {
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Default)]
struct State {
    route: Route,
    last_number: u64,
    open: BTreeMap<u64, Open>,
    /// The names that the clients had dialed when the present hold began.
    held_names: BTreeSet<String>,
}

struct Open {
    /// The route at admission.
    route: Route,
    client: Option<IpAddr>,
    name: Option<String>,
    cut: CancellationToken,
}

/// An admitted connection. Drop it only after its socket is closed.
pub struct Admitted {
    /// Where the connection must go. It is never [`Route::Hold`].
    pub route: Route,
    /// Canceled when the connection must close.
    pub cut: CancellationToken,
    port: Arc<Port>,
    number: u64,
}

impl State {
    fn names(&self) -> BTreeSet<String> {
        match self.route {
            Route::Hold => self.held_names.clone(),
            _ => self
                .open
                .values()
                .filter_map(|open| open.name.clone())
                .collect(),
        }
    }
}

impl Port {
    /// Waits while connections are held. `name` is the host that the client expects in the
    /// server's certificate.
    pub async fn admit(self: &Arc<Self>, client: Option<IpAddr>, name: Option<String>) -> Admitted {
        loop {
            let changed = self.changed.notified();
            if let Some(admitted) = self.try_admit(client, name.clone()) {
                return admitted;
            }
            changed.await;
        }
    }

    fn try_admit(
        self: &Arc<Self>,
        client: Option<IpAddr>,
        name: Option<String>,
    ) -> Option<Admitted> {
        let mut state = self.state.lock();
        let route = Some(state.route.clone()).filter(|route| *route != Route::Hold)?;
        let cut = CancellationToken::new();
        state.last_number += 1;
        let admitted = Admitted {
            route: route.clone(),
            cut: cut.clone(),
            port: Arc::clone(self),
            number: state.last_number,
        };
        state.open.insert(
            admitted.number,
            Open {
                route,
                client,
                name,
                cut,
            },
        );
        Some(admitted)
    }

    /// Returns where a new connection would go.
    #[cfg(feature = "sim")]
    pub fn route(&self) -> Route {
        self.state.lock().route.clone()
    }

    pub(super) fn set_route(&self, route: Route) {
        let mut state = self.state.lock();
        if state.route != route {
            tracing::info!(?route, "the client port has a new route");
            state.held_names = state.names();

            // Other URLs matter only to new connections. A client notices when its etcd member
            // fails, and uses another endpoint.
            if discriminant(&state.route) != discriminant(&route) {
                state.open.values().for_each(|open| open.cut.cancel());
            }

            state.route = route;
            self.changed.notify_waiters();
        }
    }

    /// Returns whether no client of this node can reach either store.
    pub(super) fn holds_all(&self) -> bool {
        let state = self.state.lock();
        state.route == Route::Hold && state.open.is_empty()
    }

    /// Returns the names that the clients have dialed.
    pub(super) fn names(&self) -> BTreeSet<String> {
        self.state.lock().names()
    }

    /// Counts the connections that pass through, by client address.
    pub(super) fn passing(&self) -> BTreeMap<String, u32> {
        let mut counts = BTreeMap::new();
        let state = self.state.lock();
        for open in state
            .open
            .values()
            .filter(|open| open.route != Route::Serve)
        {
            let address = open.client.map_or("unix".to_owned(), |ip| ip.to_string());
            *counts.entry(address).or_default() += 1;
        }
        counts
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        self.port.state.lock().open.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pass(urls: &[&str]) -> Route {
        Route::Pass(urls.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn hold_is_complete_only_when_the_last_connection_has_closed() {
        let port = Arc::new(Port::default());
        port.set_route(pass(&["a"]));
        let open = port.try_admit(None, Some("etcd.test".into())).unwrap();
        port.set_route(Route::Hold);
        assert!(open.cut.is_cancelled() && !port.holds_all());
        assert!(port.try_admit(None, None).is_none());
        drop(open);
        assert!(port.holds_all() && port.names().contains("etcd.test"));
    }

    #[test]
    fn failed_probe_moves_new_connections_and_closes_none() {
        let port = Arc::new(Port::default());
        port.set_route(pass(&["a"]));
        let open = port.try_admit(None, None).unwrap();

        port.set_route(pass(&["b"]));
        assert!(!open.cut.is_cancelled());
        assert_eq!(port.try_admit(None, None).unwrap().route, pass(&["b"]));
    }
}
