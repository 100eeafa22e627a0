//! `--discovery-srv`: the first members of a cluster, from SRV records by etcd's names.
//!
//! The question goes by TCP, in which no answer is cut short. Must not know: what becomes of the
//! list.

use crate::config::{InitialMember, InitialState, NodeConfig, Start};
use quorate_base::env::{Disk, Network};
use quorate_member::WAL_DIR;
use quorate_member::peer::url::authority;
use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, TYPE};
use std::error::Error;
use std::io::{Read, Write};
use std::net::SocketAddr;
use std::time::Duration;

const RESOLVERS: &str = "/etc/resolv.conf";
const TIMEOUT: Duration = Duration::from_secs(3);

/// Puts what the DNS says in the place of the list of a static start.
pub fn resolve(
    config: &mut NodeConfig,
    network: &dyn Network,
    disk: &dyn Disk,
) -> Result<(), String> {
    if config.discovery.is_none() {
        return Ok(());
    }
    let listed = std::fs::read_to_string(RESOLVERS).unwrap_or_default();
    let listed = listed.lines().filter_map(|line| {
        let address = line.strip_prefix("nameserver")?.trim().parse().ok()?;
        Some(SocketAddr::new(address, 53))
    });
    let found = members(config, network, &Vec::from_iter(listed));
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
            // IDs are derived from URLs, so all members must spell them alike.
            let own = members.iter().filter(|it| it.name == config.name);
            config.advertise_peer_urls = own.map(|it| it.peer_url.clone()).collect();
            *initial_cluster = members;
        }
        Err(why) if disk.exists(WAL_DIR).unwrap_or(false) => {
            tracing::warn!(
                why,
                "discovery has failed; a member that has run does without it"
            );
            // The list names this member alone, which must not found a cluster of it.
            *state = InitialState::Existing;
        }
        Err(why) => return Err(why),
    }
    Ok(())
}

fn members(
    config: &NodeConfig,
    network: &dyn Network,
    resolvers: &[SocketAddr],
) -> Result<Vec<InitialMember>, String> {
    let discovery = config.discovery.as_ref().ok_or("no domain is given")?;
    let (scheme, service) = match config.tls.peer {
        Some(_) => ("https", "_etcd-server-ssl"),
        None => ("http", "_etcd-server"),
    };
    let dash = if discovery.name.is_empty() { "" } else { "-" };
    let name = format!(
        "{service}{dash}{}._tcp.{}",
        discovery.name, discovery.domain
    );
    let mut answer = Err(format!("{RESOLVERS} names no server"));
    for resolver in resolvers {
        answer = answer.or_else(|_| {
            targets(network, *resolver, &name).map_err(|error| format!("{resolver}: {error}"))
        });
    }
    let targets = answer.map_err(|why| format!("{name} cannot be looked up: {why}"))?;
    let places = |authority: &str| network.resolve(authority).unwrap_or_default();
    let ours = config
        .advertise_peer_urls
        .iter()
        .flat_map(|url| authority(url));
    let ours: Vec<SocketAddr> = ours.flat_map(places).collect();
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
            "{name} lists {targets:?}, and none of them is at an address of \
             --initial-advertise-peer-urls; add a record for this member"
        ));
    }
    Ok(members)
}

/// `host:port` of each record, sorted.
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
    let answer = read_message(&mut socket)?;
    let mut targets = Vec::new();
    for record in Packet::parse(&answer)?.answers {
        if let RData::SRV(srv) = record.rdata {
            let target = format!("{}:{}", srv.target, srv.port);
            authority(&format!("http://{target}"))?;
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

    /// What a member at this port finds where the records list ports 1 and 2 of this machine.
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
                let (priority, weight, target) = (0, 0, Name::new("localhost").unwrap());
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
        let (domain, name) = ("example.org".to_owned(), "main".to_owned());
        let config = NodeConfig {
            discovery: Some(Discovery { domain, name }),
            advertise_peer_urls: vec![format!("http://127.0.0.1:{own_port}")],
            ..NodeConfig::managed("us", "unused")
        };
        let found = members(&config, &RealNetwork, &resolvers);
        resolver.unwrap().join();
        found
    }

    #[test]
    fn a_member_knows_its_own_record_by_the_address() {
        let pairs = found(2).unwrap().into_iter();
        let pairs = Vec::from_iter(pairs.map(|it| format!("{}={}", it.name, it.peer_url)));
        assert_eq!(
            pairs,
            ["localhost:1=http://localhost:1", "us=http://localhost:2"]
        );
    }

    #[test]
    fn a_member_without_a_record_founds_nothing() {
        assert!(found(3).unwrap_err().contains("add a record"));
    }
}
