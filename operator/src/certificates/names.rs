//! The subject names of each certificate.
//!
//! Must not know: keys, Secrets.

/// The purpose of a CA.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Use {
    /// Connections between members, and the admin service.
    Peer,
    /// The client port.
    Client,
}

impl Use {
    /// Returns the label used in Secret names and logs.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Peer => "peer",
            Self::Client => "client",
        }
    }
}

/// The party that presents a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holder {
    /// Every member, as both server and client on its peer and admin ports.
    Member,
    /// Every member, on its client port.
    ClientPort,
    /// The operator, when it calls the admin service.
    Operator,
    /// Applications, when they call the client port.
    Client,
}

/// The names under which a cluster is reachable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterNames {
    /// The name of the `KvCluster`.
    pub cluster: String,
    /// The namespace of the `KvCluster`.
    pub namespace: String,
    /// The domain of the Kubernetes cluster; `None` when it is not known.
    pub domain: Option<String>,
    /// The headless Service of the members.
    pub peer_service: String,
    /// The Services that clients use.
    pub client_services: Vec<String>,
}

impl ClusterNames {
    /// Returns a holder's common name, which `--admin-cert-allowed-cn` and authentication check.
    pub fn common_name(&self, holder: Holder) -> String {
        let cluster = &self.cluster;
        let namespace = &self.namespace;
        match holder {
            Holder::Member => format!("{cluster}.{namespace}.member"),
            Holder::ClientPort => format!("{cluster}.{namespace}.client-port"),
            Holder::Operator => format!("{cluster}.{namespace}.operator"),
            Holder::Client => format!("{cluster}.{namespace}.client"),
        }
    }

    /// Returns the DNS names and IP addresses of a holder, in order and without duplicates.
    ///
    /// A wildcard covers the members, so that scaling needs no new certificate. Pod IPs are not
    /// included, because no reverse lookup is performed.
    pub fn alternatives(&self, holder: Holder) -> Vec<String> {
        let mut names = Vec::new();
        match holder {
            Holder::Member => self.members(&mut names),
            Holder::ClientPort => {
                for service in &self.client_services {
                    names.extend(self.forms(service));
                }
                // Add the members' own host names, for direct connections and port forwarding.
                self.members(&mut names);
            }
            // The operator and applications are only TLS clients, so they need no server names.
            Holder::Operator | Holder::Client => {}
        }
        names
    }

    fn members(&self, names: &mut Vec<String>) {
        for form in self.forms(&self.peer_service) {
            names.push(format!("*.{form}"));
        }
        names.extend(["localhost", "127.0.0.1", "::1"].map(str::to_owned));
    }

    /// Returns the DNS names of a Service, shortest first. The bare name is omitted, because its
    /// wildcard would cover a top-level domain.
    fn forms(&self, service: &str) -> Vec<String> {
        let namespace = &self.namespace;
        let mut forms = vec![
            format!("{service}.{namespace}"),
            format!("{service}.{namespace}.svc"),
        ];
        if let Some(domain) = &self.domain {
            forms.push(format!("{service}.{namespace}.svc.{domain}"));
        }
        forms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(domain: Option<&str>) -> ClusterNames {
        ClusterNames {
            cluster: "orders".to_owned(),
            namespace: "data".to_owned(),
            domain: domain.map(str::to_owned),
            peer_service: "orders-peers".to_owned(),
            client_services: vec!["orders-client".to_owned()],
        }
    }

    #[test]
    fn member_certificate_covers_every_name_members_are_dialled_by() {
        assert_eq!(
            names(Some("cluster.local")).alternatives(Holder::Member),
            [
                "*.orders-peers.data",
                "*.orders-peers.data.svc",
                "*.orders-peers.data.svc.cluster.local",
                "localhost",
                "127.0.0.1",
                "::1"
            ]
        );
        assert!(
            !names(None)
                .alternatives(Holder::Member)
                .iter()
                .any(|name| name.contains("local."))
        );
    }

    #[test]
    fn client_certificate_covers_services_and_members() {
        let found = names(Some("example.org")).alternatives(Holder::ClientPort);
        for name in [
            "orders-client.data.svc.example.org",
            "*.orders-peers.data.svc",
            "localhost",
        ] {
            assert!(
                found.iter().any(|found| found == name),
                "{name} in {found:?}"
            );
        }
    }
}
