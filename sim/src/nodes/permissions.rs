//! An administrator that enables auth, grants a permission to a new user, and revokes it.
//!
//! Once the revocation is acknowledged, no member may serve that user a write or a linearizable
//! read. The key does not exist, so these requests create no revisions.

use super::machine::Machine;
use super::world::World;
use crate::mixture::one_of;
use quorate_base::env::sim::Tape;
use quorate_kv::auth::{AuthOp, Permission, ROOT};
use quorate_kv::{DeleteRange, Interval, RangeRequest, Txn, TxnOp};
use quorate_node::client::{Caller, Identity, Terms};
use quorate_node::sim::{Password, Status};

const PASSWORD: &str = "password";

/// The credential with which a user authenticates.
#[derive(Clone, Debug)]
enum Proof {
    Certificate(String),
    Token(String),
}

#[derive(Clone, Copy, Debug)]
enum Attempt {
    Read,
    ReadInTxn,
    Delete,
}

/// Returns a caller whose certificate has this common name.
pub fn caller(name: &str) -> Caller {
    Caller {
        identity: Identity::Certificate(name.into()),
        address: None,
    }
}

/// Enables auth. Returns false if the faults have ended first.
pub fn enable(world: &World, tape: &mut Tape) -> bool {
    let user = ROOT.to_owned();
    let role = ROOT.to_owned();
    let add = AuthOp::AddUser {
        user: user.clone(),
        hash: None,
    };
    let steps = [add, AuthOp::GrantRole { user, role }, AuthOp::Enable];
    // Only enabling auth must succeed. The other steps fail if an earlier attempt applied them.
    while steps.clone().map(|op| change(world, tape, op))[2].is_none() {
        if !world.pause(tape, 300) {
            return false;
        }
    }
    true
}

pub fn run(world: &World, tape: &mut Tape) {
    if !enable(world, tape) {
        return;
    }
    for number in 0_u64.. {
        if !world.pause(tape, 1000) {
            return;
        }
        grant_and_revoke(world, tape, &format!("a{number}"));
    }
}

/// Returns `None` unless the change is acknowledged.
fn change(world: &World, tape: &mut Tape, op: AuthOp) -> Option<()> {
    world.any_machine(tape).ask(|client| async move {
        client
            .call(Terms::default())
            .change_auth(op)
            .await
            .ok()
            .map(drop)
    })?
}

/// Grants and revokes a permission, and checks that it is denied afterward. The user, its role and
/// its key all have the given name.
fn grant_and_revoke(world: &World, tape: &mut Tape, name: &str) -> Option<()> {
    let user = || name.to_owned();
    let role = || name.to_owned();
    let interval = Interval::Key(name.to_owned().into());
    let permit = |reads| AuthOp::Permit {
        role: role(),
        permission: Permission {
            interval: interval.clone(),
            reads,
            writes: true,
        },
    };
    let hash = world.any_machine(tape).ask(|client| async move {
        let password = Password::Plain(PASSWORD.to_owned());
        client
            .call(Terms::default())
            .hash_password(password)
            .await
            .ok()
    })??;
    for op in [
        AuthOp::AddUser {
            user: user(),
            hash: Some(hash.clone()),
        },
        AuthOp::AddRole { role: role() },
        permit(true),
        AuthOp::GrantRole {
            user: user(),
            role: role(),
        },
    ] {
        change(world, tape, op)?;
    }
    let mut revocations = vec![
        AuthOp::Forbid {
            role: role(),
            interval: interval.clone(),
        },
        AuthOp::RevokeRole {
            user: user(),
            role: role(),
        },
        AuthOp::DeleteRole { role: role() },
        AuthOp::DeleteUser { user: user() },
        permit(false),
    ];
    let mut proof = Proof::Certificate(user());
    if tape.chance(500) {
        proof = Proof::Token(log_in(world.any_machine(tape), user())?);
        revocations.push(AuthOp::SetPassword { user: user(), hash });
    }
    // Send a read first, so that a member has cached the permissions that are revoked next.
    attempt(world.any_machine(tape), &proof, Attempt::Read, &interval);
    let revocation = tape.pick(&revocations)?.clone();
    change(world, tape, revocation.clone())?;
    for _ in 0..3 {
        let machine = world.any_machine(tape);
        let kind = one_of(tape, &[Attempt::Read, Attempt::ReadInTxn, Attempt::Delete]);
        let is_served = attempt(machine, &proof, kind, &interval);
        world.observer.ensure(!is_served, "revoked-is-denied", || {
            format!(
                "{} serves {kind:?} to {proof:?} after: {revocation}",
                machine.name
            )
        });
    }
    Some(())
}

fn log_in(machine: &Machine, user: String) -> Option<String> {
    machine.ask(|client| async move {
        let call = client.call(Terms::default());
        Some(call.authenticate(&user, PASSWORD.to_owned()).await.ok()?.1)
    })?
}

/// Sends a request that needs read permission, and returns whether it was served.
fn attempt(machine: &Machine, proof: &Proof, kind: Attempt, interval: &Interval) -> bool {
    let proof = proof.clone();
    let interval = interval.clone();
    let served: Option<Result<(), Status>> = machine.serve(move |service| async move {
        let client = match proof {
            Proof::Certificate(name) => service.client(caller(&name)),
            Proof::Token(token) => {
                service
                    .client(Caller::UNKNOWN)
                    .with_token(token.as_bytes())
                    .await
            }
        };
        let call = client.call(Terms::default());
        let read = RangeRequest::new(interval.clone());
        match kind {
            Attempt::Read => call.range(read, |_, _| ()).await,
            Attempt::ReadInTxn => {
                let success = vec![TxnOp::Range(read)];
                call.txn(Txn {
                    success,
                    ..Txn::default()
                })
                .await
                .map(drop)
            }
            Attempt::Delete => {
                let prev_kv = true;
                call.delete_range(DeleteRange { interval, prev_kv })
                    .await
                    .map(drop)
            }
        }
    });
    served == Some(Ok(()))
}
