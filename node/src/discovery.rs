//! `--discovery-srv`: finds a cluster's initial members in DNS SRV records, which have the same
//! names as in etcd.
//!
//! Queries use TCP, so responses are never truncated.
//!
//! Must not know: how the member list is used.

use crate::config::{InitialMember, InitialState, NodeConfig, Start};
use quorate_base::env::{Disk, Network};
use quorate_member::WAL_DIR;
use quorate_member::peer::url;
use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE};
use std::error::Error;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

const RESOLVERS: &str = "/etc/resolv.conf";
const TIMEOUT: Duration = Duration::from_secs(3);

struct Resolver {
    servers: Vec<SocketAddr>,
    search: Vec<String>,
    /// A name with fewer dots is tried with the search domains first.
    ndots: usize,
}

impl Resolver {
    fn parse(text: &str) -> Self {
        let mut servers = Vec::new();
        let mut search = Vec::new();
        let mut ndots = 1;
        for line in text.lines() {
            let mut words = line
                .split_whitespace()
                .take_while(|it| !it.starts_with(['#', ';']));
            match words.next() {
                Some("nameserver") => {
                    let address = words.next().and_then(|word| word.parse().ok());
                    servers.extend(address.map(|address| SocketAddr::new(address, 53)));
                }
                Some("search" | "domain") => search = words.map(str::to_owned).collect(),
                Some("options") => {
                    let given = words.find_map(|word| word.strip_prefix("ndots:")?.parse().ok());
                    ndots = given.unwrap_or(ndots);
                }
                Some(_) | None => {}
            }
        }
        if servers.is_empty() {
            servers.push((Ipv4Addr::LOCALHOST, 53).into());
        }
        Self {
            servers,
            search,
            ndots,
        }
    }

    /// Returns the absolute names to query for `name`, in order.
    fn candidates(&self, name: &str) -> Vec<String> {
        if let Some(absolute) = name.strip_suffix('.') {
            return vec![absolute.to_owned()];
        }
        let domains = self.search.iter().map(|it| it.trim_end_matches('.'));
        let domains = domains.filter(|domain| !domain.is_empty());
        let mut names = Vec::from_iter(domains.map(|domain| format!("{name}.{domain}")));
        let is_qualified = name.matches('.').count() >= self.ndots;
        names.insert(if is_qualified { 0 } else { names.len() }, name.to_owned());
        names
    }
}

/// Replaces the `--initial-cluster` list with the members in the DNS SRV records, if configured.
pub fn resolve(
    config: &mut NodeConfig,
    network: &dyn Network,
    disk: &dyn Disk,
) -> Result<(), String> {
    if config.discovery.is_none() {
        return Ok(());
    }
    let resolver = Resolver::parse(&std::fs::read_to_string(RESOLVERS).unwrap_or_default());
    let found = members(config, network, &resolver);
    let Start::Static {
        initial_cluster,
        state,
        ..
    } = &mut config.start
    else {
        return Ok(());
    };
    match found {
        Ok(members) => {
            // Advertise the SRV record's URLs: member IDs are hashes of URLs, so spelling matters.
            let own = members.iter().filter(|it| it.name == config.name);
            config.advertise_peer_urls = own.map(|it| it.peer_url.clone()).collect();
            *initial_cluster = members;
        }
        Err(why) if disk.exists(WAL_DIR).unwrap_or(false) => {
            tracing::warn!(
                why,
                "SRV discovery failed; continuing with the membership in the data directory"
            );
            // Without SRV records the list has only this member, which must not bootstrap alone.
            *state = InitialState::Existing;
        }
        Err(why) => return Err(why),
    }
    Ok(())
}

fn members(
    config: &NodeConfig,
    network: &dyn Network,
    resolver: &Resolver,
) -> Result<Vec<InitialMember>, String> {
    let discovery = config
        .discovery
        .as_ref()
        .ok_or("no discovery domain is configured")?;
    let (scheme, service) = match config.tls.peer {
        Some(_) => ("https", "_etcd-server-ssl"),
        None => ("http", "_etcd-server"),
    };
    let dash = if discovery.name.is_empty() { "" } else { "-" };
    let name = format!(
        "{service}{dash}{}._tcp.{}",
        discovery.name, discovery.domain
    );
    let mut answer = Err(String::new());
    for name in resolver.candidates(&name) {
        for server in &resolver.servers {
            answer = answer.or_else(|_| {
                targets(network, *server, &name).map_err(|error| format!("{server}: {error}"))
            });
        }
    }
    let targets = answer.map_err(|why| format!("DNS lookup of {name} failed: {why}"))?;
    let places = |authority: &str| network.resolve(authority).unwrap_or_default();
    let ours = config
        .advertise_peer_urls
        .iter()
        .flat_map(|url| url::parse(url));
    let ours: Vec<SocketAddr> = ours.flat_map(|url| places(&url.to_string())).collect();
    let member = |target: &String| InitialMember {
        name: if places(target).iter().any(|place| ours.contains(place)) {
            config.name.clone()
        } else {
            target.clone()
        },
        peer_url: format!("{scheme}://{target}"),
    };
    let members: Vec<InitialMember> = targets.iter().map(member).collect();
    if members.iter().all(|member| member.name != config.name) {
        return Err(format!(
            "the SRV records of {name} list {targets:?}, but none of them resolves to an address \
             in --initial-advertise-peer-urls; add a record for this member"
        ));
    }
    Ok(members)
}

/// Queries the SRV records of `name`, and returns the `host:port` of each, sorted.
fn targets(
    network: &dyn Network,
    resolver: SocketAddr,
    name: &str,
) -> Result<Vec<String>, Box<dyn Error>> {
    let mut query = Packet::new_query(1);
    query.set_flags(PacketFlag::RECURSION_DESIRED);
    let question = Question::new(Name::new(name)?, TYPE::SRV.into(), CLASS::IN.into(), false);
    query.questions.push(question);
    let query = query.build_bytes_vec()?;
    let socket = network.connect(resolver, TIMEOUT)?;
    socket.set_read_timeout(TIMEOUT)?;
    let mut socket = &*socket;
    socket.write_all(&[&u16::try_from(query.len())?.to_be_bytes(), &query[..]].concat())?;
    listed_targets(&Packet::parse(&read_message(&mut socket)?)?)
}

fn listed_targets(answer: &Packet<'_>) -> Result<Vec<String>, Box<dyn Error>> {
    if !matches!(answer.rcode(), RCODE::NoError | RCODE::NameError) {
        return Err(format!("the name server responded with {:?}", answer.rcode()).into());
    }
    let mut targets = Vec::new();
    for record in &answer.answers {
        if let RData::SRV(srv) = &record.rdata {
            if srv.target.get_labels().is_empty() {
                return Err("the SRV record has the target \".\", which means no service".into());
            }
            let target = format!("{}:{}", srv.target, srv.port);
            url::parse(&format!("http://{target}"))?;
            targets.push(target);
        }
    }
    targets.sort();
    targets.dedup();
    if targets.is_empty() {
        return Err("there is no such SRV record".into());
    }
    Ok(targets)
}

fn read_message(from: &mut impl Read) -> std::io::Result<Vec<u8>> {
    let mut len = [0; 2];
    from.read_exact(&mut len)?;
    let mut message = vec![0; u16::from_be_bytes(len).into()];
    from.read_exact(&mut message).map(|()| message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Discovery;
    use quorate_base::env::real::RealNetwork;
    use quorate_base::env::threads::spawn;
    use simple_dns::ResourceRecord;
    use simple_dns::rdata::SRV;

    /// Runs discovery for a member at `own_port`. The records list ports 1 and 2 of localhost.
    fn found(own_port: u16) -> Result<Vec<InitialMember>, String> {
        let listener = RealNetwork.listen(([127, 0, 0, 1], 0).into()).unwrap();
        let resolvers = [([127, 0, 0, 1], 1).into(), listener.local_addr().unwrap()];
        let resolver = spawn("resolver", move || {
            let (socket, _) = listener.accept().unwrap();
            let query = read_message(&mut &*socket).unwrap();
            let mut reply = Packet::parse(&query).unwrap().into_reply();
            let name = reply.questions[0].qname.clone();
            assert_eq!(name.to_string(), "_etcd-server-main._tcp.example.org");
            for port in [2, 1] {
                let priority = 0;
                let weight = 0;
                let target = Name::new("localhost").unwrap();
                let srv = RData::SRV(SRV {
                    priority,
                    weight,
                    port,
                    target,
                });
                reply
                    .answers
                    .push(ResourceRecord::new(name.clone(), CLASS::IN, 60, srv));
            }
            let reply = reply.build_bytes_vec().unwrap();
            let framed = [&(reply.len() as u16).to_be_bytes(), &reply[..]].concat();
            (&mut &*socket).write_all(&framed).unwrap();
        });
        let domain = "example".to_owned();
        let name = "main".to_owned();
        let config = NodeConfig {
            discovery: Some(Discovery { domain, name }),
            advertise_peer_urls: vec![format!("http://127.0.0.1:{own_port}")],
            ..NodeConfig::managed("us", "unused")
        };
        let settings = Resolver {
            servers: resolvers.into(),
            ..Resolver::parse("search org\noptions ndots:5")
        };
        let found = members(&config, &RealNetwork, &settings);
        resolver.unwrap().join();
        found
    }

    #[test]
    fn member_finds_its_own_srv_record_by_address() {
        let pairs = found(2).unwrap().into_iter();
        let pairs = Vec::from_iter(pairs.map(|it| format!("{}={}", it.name, it.peer_url)));
        assert_eq!(
            pairs,
            ["localhost:1=http://localhost:1", "us=http://localhost:2"]
        );
    }

    #[test]
    fn dns_search_domains_are_tried_in_system_resolver_order() {
        let resolver = Resolver::parse("domain x\nsearch a. b # c\noptions rotate ndots:2\n");
        assert_eq!(resolver.candidates("e.f"), ["e.f.a", "e.f.b", "e.f"]);
        assert_eq!(
            resolver.candidates("d.e.f"),
            ["d.e.f", "d.e.f.a", "d.e.f.b"]
        );
        assert_eq!(resolver.candidates("e.f."), ["e.f"]);
    }

    #[test]
    fn failed_srv_lookup_and_missing_srv_records_are_errors() {
        let mut reply = Packet::new_reply(1);
        let root = Name::new_with_labels(&[]);
        let srv = RData::SRV(SRV {
            priority: 0,
            weight: 0,
            port: 0,
            target: root.clone(),
        });
        reply
            .answers
            .push(ResourceRecord::new(root, CLASS::IN, 60, srv));
        let error = |reply: &Packet<'_>| listed_targets(reply).unwrap_err().to_string();
        assert!(error(&reply).contains("means no service"));
        *reply.rcode_mut() = RCODE::ServerFailure;
        assert!(error(&reply).contains("responded with ServerFailure"));
    }

    #[test]
    fn discovery_fails_for_member_without_srv_record() {
        assert!(found(3).unwrap_err().contains("add a record"));
    }
}
