//! Chooses the DNS domains in the members' addresses and certificates. Pure.
//!
//! Members store each other's URLs, and applications keep their endpoints, but the operator's
//! `--cluster-domain` can change at any time. A cluster therefore keeps the domain that it was
//! created with, and its certificates keep every domain that they have covered.

use quorate_api::client::Endpoint;
use serde_json::Value;

use super::names::Names;

/// The places in which a cluster's domains can be found.
pub(super) struct Sources<'a> {
    pub flag: Option<&'a str>,
    /// The peer URLs that running members have stored.
    pub peer_urls: &'a [String],
    pub set: Option<&'a Value>,
    /// The DNS names in a present certificate of the members.
    pub certified: &'a [String],
}

/// Completes `names`, which so far has only the domain of the spec.
pub(super) fn complete(names: Names, sources: &Sources) -> Names {
    let stored = sources.peer_urls.iter().map(|url| Endpoint::parse(url));
    let stored = stored.filter_map(|url| Some(url.ok()?.host().to_owned()));
    let mut hosts = Vec::from_iter(stored);
    hosts.sort();
    hosts.extend(sources.set.and_then(advertised_host).map(str::to_owned));

    let domain_of = |host| Some(names.split_host(host)?.1);
    let in_use = Vec::from_iter(hosts.iter().map(String::as_str).filter_map(domain_of));
    let inherited = in_use.first().copied().unwrap_or(sources.flag);
    let domain = names.domain.as_deref().or(inherited);

    let certified = sources.certified.iter().map(String::as_str);
    let certified = certified.filter(|name| name.starts_with("*."));
    let all = (certified.filter_map(domain_of).chain(in_use))
        .chain([sources.flag, domain])
        .flatten();

    Names {
        domain: domain.map(str::to_owned),
        certified_domains: all.map(str::to_owned).collect(),
        ..names.clone()
    }
}

/// Returns the host of the peer URL in the StatefulSet's pod template.
fn advertised_host(set: &Value) -> Option<&str> {
    let arguments = set["spec"]["template"]["spec"]["containers"][0]["args"].as_array()?;
    let mut arguments = arguments.iter().filter_map(Value::as_str);
    let url = arguments.find_map(|it| it.strip_prefix("--initial-advertise-peer-urls="))?;

    let (_, address) = url.split_once("://")?;
    Some(address.rsplit_once(':')?.0)
}
