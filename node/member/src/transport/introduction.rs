//! Verifies a caller that claims to be a member which this member has never seen.
//!
//! Without peer TLS, any process can make that claim. So nothing in the hello is trusted or stored,
//! and the address that it contains is not dialed. Instead, this member dials the known address of
//! the claimed member and asks whether it has just called.
//!
//! No address is known if this member has not applied the other's addition yet, or has only just
//! joined. It then asks the members that it does know for the address (C15). This module does not
//! track which incarnations were seen before.

use super::hello::{Hello, Purpose};
use super::{Links, Local, Route, Sink};
use quorate_raft::MemberId;

/// Returns whether the caller is the member that it claims to be. Blocks while peers respond.
pub(super) fn is_confirmed(local: &Local, links: &Links, sink: &dyn Sink, hello: &Hello) -> bool {
    let caller = hello.caller();
    let Some(mut route) = known_route(local, links, sink, caller) else {
        return false;
    };
    let question = Hello {
        life: hello.life,
        ..local.hello(caller, Purpose::Confirm)
    };
    // Dial only the member's known address, never the address that the call came from.
    route.dialer = local.dialer.toward(&route.urls, &hello.peer_urls);
    let answer = route.open(&question);
    answer.is_ok_and(|(_, answer)| answer.member == hello.from)
}

/// Returns the route to `member`, from this member's links or else from its peers or seeds.
fn known_route(local: &Local, links: &Links, sink: &dyn Sink, member: MemberId) -> Option<Route> {
    let known: Vec<(MemberId, Route)> = {
        let links = links.lock();
        links.iter().map(|(id, link)| (*id, link.route())).collect()
    };
    if let Some((_, route)) = known.iter().find(|(id, _)| *id == member) {
        return Some(route.clone());
    }
    let ask = |route: &Route| {
        let (membership, epoch) = route.query_membership().ok()?;
        (epoch == local.epoch).then_some(membership)
    };
    let mut answers = known.iter().filter_map(|(_, route)| ask(route)).peekable();
    // The seeds from the join are queried only if no known member responds.
    let needs_seeds = answers.peek().is_none();
    let seeds = local.seeds.iter().filter(|_| needs_seeds);
    let seeds = seeds.filter_map(|url| ask(&Route::new(&local.dialer, std::slice::from_ref(url))));
    let urls = answers
        .chain(seeds)
        .find_map(|membership| sink.urls_in(&membership, member))?;
    Some(Route::new(&local.dialer, &urls))
}

/// Returns whether `question` refers to a call from this member's current incarnation.
pub(super) fn is_ours(local: &Local, question: &Hello) -> bool {
    question.life == local.life.told_to(question.from)
}
