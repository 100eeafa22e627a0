//! Decides how the credentials of a keyspace's clients reach the target of a move.
//!
//! The target's state machine decides which users they may replace. If a cluster is too old to send
//! or to receive credentials, only clients that are not users can move.

use quorate_api::keyspace::v1 as pb;
use quorate_api::keyspace::v1::move_request::{Bind, Step};

/// The lowest feature level at which the target of a move receives credentials.
pub const CREDENTIALS_LEVEL: u32 = 5;

/// The reason why a move cannot carry credentials.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The source's version does not report them. No client may be a user there.
    OldSource,
    /// The target's feature level cannot store them. No client may be a user in either cluster.
    OldTarget,
}

impl Obstacle {
    /// Returns the obstacle, if any. The listings must have been requested with credentials.
    pub fn of(source: &pb::ListResponse, target: &pb::ListResponse) -> Option<Self> {
        if target.feature_level < CREDENTIALS_LEVEL {
            return Some(Self::OldTarget);
        }
        let from = source.keyspaces.first()?;
        from.credentials.is_none().then_some(Self::OldSource)
    }

    /// Returns why the move must stop, if one of the keyspace's clients is among `users`.
    pub fn rejection(self, keyspace: &pb::Keyspace, users: &[String]) -> Option<String> {
        let client = clients(keyspace)
            .iter()
            .find(|client| users.contains(client))?;
        let remedy = match self {
            Self::OldSource => {
                "Upgrade every member of the source to version 0.3.0 or later".to_owned()
            }
            Self::OldTarget => format!(
                "The target needs feature level {CREDENTIALS_LEVEL}: upgrade every member of both \
                 clusters, and run `quorate feature-level raise` in the target"
            ),
        };
        Some(format!(
            "client {client:?} has the name of a user, and these clusters cannot transfer its \
             credentials. {remedy}. Alternatively, remove the client with `quorate keyspace set \
             --remove-client`, and add it in the target after the move"
        ))
    }
}

fn clients(keyspace: &pb::Keyspace) -> &[String] {
    keyspace
        .settings
        .as_ref()
        .map_or(&[], |settings| &settings.clients)
}

/// Returns the step that gives the copy `to` the clients and credentials of `from`, unless it has
/// them or cannot store them.
pub(super) fn binding(
    from: &pb::Keyspace,
    to: &pb::Keyspace,
    target_level: u32,
    adopted_users: &[String],
) -> Option<Step> {
    // The mover does not send this step for an old source that has a user for one of the clients.
    let without_user = |client: &String| pb::Credential {
        client: client.clone(),
        user: None,
    };
    let credentials = from.credentials.clone().unwrap_or_else(|| pb::Credentials {
        clients: clients(from).iter().map(without_user).collect(),
    });
    let is_bound = to.credentials.as_ref() == Some(&credentials) && clients(to) == clients(from);
    (target_level >= CREDENTIALS_LEVEL && !is_bound).then(|| {
        Step::Bind(Bind {
            credentials: Some(credentials),
            adopted_users: adopted_users.to_vec(),
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use pb::credential::User;

    fn keyspace(hash: Option<&str>) -> pb::Keyspace {
        let credentials = |hash: &str| pb::Credentials {
            clients: vec![pb::Credential {
                client: "app".to_owned(),
                user: Some(User::PasswordHash(hash.to_owned())),
            }],
        };
        pb::Keyspace {
            settings: Some(pb::Settings {
                clients: vec!["app".to_owned()],
                ..pb::Settings::default()
            }),
            credentials: hash.map(credentials),
            ..pb::Keyspace::default()
        }
    }

    fn cluster(feature_level: u32, keyspace: Option<pb::Keyspace>) -> pb::ListResponse {
        pb::ListResponse {
            feature_level,
            keyspaces: Vec::from_iter(keyspace),
            ..pb::ListResponse::default()
        }
    }

    #[test]
    fn credentials_need_a_new_version_in_the_source_and_level_5_in_the_target() {
        for (hash, target_level, expected) in [
            (Some("hash"), 5, None),
            (Some("hash"), 4, Some(Obstacle::OldTarget)),
            (None, 4, Some(Obstacle::OldTarget)),
            (None, 5, Some(Obstacle::OldSource)),
        ] {
            let source = cluster(4, Some(keyspace(hash)));
            let target = cluster(target_level, None);
            assert_eq!(Obstacle::of(&source, &target), expected);
        }
    }

    #[test]
    fn old_cluster_stops_a_move_only_if_a_client_is_a_user() {
        for obstacle in [Obstacle::OldSource, Obstacle::OldTarget] {
            let rejection = |user: &str| obstacle.rejection(&keyspace(None), &[user.to_owned()]);
            assert!(rejection("app").is_some());
            assert_eq!(rejection("other"), None);
        }
    }

    #[test]
    fn clients_are_bound_again_whenever_the_source_differs() {
        let copy = keyspace(Some("old"));
        let bound = |from: &pb::Keyspace, level| match binding(from, &copy, level, &[])? {
            Step::Bind(bind) => bind.credentials,
            other => panic!("unexpected step {other:?}"),
        };
        assert_eq!(bound(&copy, 5), None);
        let changed = keyspace(Some("new"));
        assert_eq!(bound(&changed, 5), changed.credentials);
        assert_eq!(bound(&changed, 4), None);
        let of_old_source = bound(&keyspace(None), 5).expect("the stored hash is obsolete");
        assert_eq!(of_old_source.clients[0].user, None);
    }
}
