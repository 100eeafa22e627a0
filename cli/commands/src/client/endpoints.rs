//! Parses and validates the addresses in `--endpoints`. This module opens no connections.

use quorate_api::client::Endpoint;
use std::fmt;

/// No cluster has this many members. A longer list is a mistake, most often a pasted file.
const ENDPOINTS_MAX: usize = 64;

/// A non-empty list of member endpoints, in the order given.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoints(pub Vec<Endpoint>);

impl Endpoints {
    /// Reads a comma-separated list of `host:port`, `http://host:port` or `https://host:port`.
    pub fn parse(list: &str) -> Result<Endpoints, String> {
        let parse = |text: &str| match Endpoint::parse(text.trim()) {
            // Do not echo the endpoint in the error, because it may contain a password.
            _ if text.contains('@') && !text.contains("unix://") => {
                Err("an endpoint cannot contain a user name or password; use --user".to_owned())
            }
            Ok(endpoint) if endpoint.port() != Some(0) => Ok(endpoint),
            Ok(_) => Err(format!("endpoint {text:?}: use a port from 1 to 65535")),
            Err(why) => Err(format!("endpoint {text:?}: {why}")),
        };
        let parsed = list.split(',').map(parse).collect::<Result<Vec<_>, _>>()?;
        if parsed.len() > ENDPOINTS_MAX {
            return Err(format!(
                "{} endpoints exceed the limit of {ENDPOINTS_MAX}; use one per member",
                parsed.len()
            ));
        }
        Ok(Endpoints(parsed))
    }

    pub fn urls(&self) -> Vec<String> {
        self.0.iter().map(Endpoint::url).collect()
    }

    /// Returns the endpoints sorted and deduplicated, or `None` if there are none.
    pub fn from_endpoints(mut endpoints: Vec<Endpoint>) -> Option<Endpoints> {
        endpoints.sort();
        endpoints.dedup();
        (!endpoints.is_empty()).then_some(Endpoints(endpoints))
    }
}

impl fmt::Display for Endpoints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.0.iter().map(Endpoint::to_string)).join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(list: &str) -> String {
        match Endpoints::parse(list) {
            Ok(endpoints) => endpoints.to_string(),
            Err(why) => format!("refused: {why}"),
        }
    }

    #[test]
    fn hosts_urls_and_ipv6_addresses_are_accepted() {
        assert_eq!(
            parsed("localhost:2379, http://10.0.0.1:1/,[::1]:80,https://b:2"),
            "localhost:2379, 10.0.0.1:1, [::1]:80, b:2"
        );
    }

    #[test]
    fn a_wrong_endpoint_is_refused_with_a_remedy() {
        for wrong in ["", "a:1,", "localhost", "a:0", "u:p@a:1"] {
            let text = parsed(wrong);
            assert!(text.starts_with("refused: "), "{wrong:?} gave {text}");
            assert!(
                text.contains("write") || text.contains("use"),
                "no remedy in {text}"
            );
        }
    }

    #[test]
    fn endpoint_list_is_sorted_and_deduplicated() {
        let one = Endpoint::parse("b:1").unwrap();
        let two = Endpoint::parse("a:1").unwrap();
        let list = Endpoints::from_endpoints(vec![one.clone(), two, one]).unwrap();
        assert_eq!(list.to_string(), "a:1, b:1");
        assert_eq!(Endpoints::from_endpoints(vec![]), None);
    }
}
