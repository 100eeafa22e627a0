//! Tests that the target of a move gives a keyspace the credentials of its source, and no others.

use super::*;
use quorate_kv::Access;
use quorate_kv::keyspace::{ClientCredentials, Credential, MoveStep, Page};

const SERVE: MoveStep = MoveStep::Serve { above: Revision(0) };

fn password(hash: &str) -> Credential {
    Credential::Password(hash.to_owned())
}

fn taken() -> Result<(), Error> {
    Err(KeyspaceError::UserTaken("app".into()).into())
}

/// Returns a cluster with an empty copy of the keyspace `a`.
fn target(level: FeatureLevel) -> Cluster {
    let mut target = Cluster::at(level);
    target.prepare();
    target
}

impl Cluster {
    fn prepare(&mut self) {
        let step = MoveStep::PrepareExact {
            identity: 1,
            progress: Bytes::new(),
        };
        self.step(step).expect("the name is free");
    }

    fn change_auth(&mut self, op: AuthOp) {
        self.apply("root", Op::Auth(op)).expect("it is valid");
    }

    fn add_app(&mut self, hash: Option<&str>) {
        self.change_auth(AuthOp::AddUser {
            user: "app".to_owned(),
            hash: hash.map(str::to_owned),
        });
    }

    fn make_app_root(&mut self) {
        self.change_auth(AuthOp::GrantRole {
            user: "app".to_owned(),
            role: "root".to_owned(),
        });
    }

    fn bind(&mut self, credential: Credential, adopted: &[&str]) -> Result<(), Error> {
        self.step(MoveStep::Bind {
            credentials: [("app".into(), credential)].into(),
            adopted: adopted.iter().map(|name| Arc::from(*name)).collect(),
        })
    }

    fn credentials(&self) -> Option<ClientCredentials> {
        self.keyspace().credentials(&self.store.reader().auth())
    }

    fn assert_opens_with(&self, credential: Credential) {
        assert_eq!(self.keyspace().check_serving(), Ok(()));
        assert_eq!(
            self.credentials(),
            Some([("app".into(), credential)].into())
        );
    }

    /// Returns a token of the user `app`, as if it had logged in now.
    fn token(&self) -> Credentials {
        Credentials {
            user: "app".into(),
            revision: Some(self.store.reader().auth().status.revision),
        }
    }

    fn accepts(&self, token: &Credentials) -> bool {
        let reader = self.store.reader();
        reader.authorize(Some(token), Access::AnyUser).is_ok()
    }
}

#[test]
fn activation_creates_the_users_that_were_bound_last_before_a_restart() {
    for credential in [password("new"), Credential::NoPassword, Credential::NoUser] {
        let mut target = target(FeatureLevel::MOVED_CREDENTIALS);
        target.bind(password("old"), &[]).unwrap();
        target.bind(credential.clone(), &[]).unwrap();
        target.prepare();
        assert!(target.store.reader().auth().user("app").is_err());
        let mut target = target.restarted();
        target.step(SERVE).unwrap();
        let target = target.restarted();
        target.assert_opens_with(credential);
        let reader = target.store.reader();
        assert!(
            reader
                .keyspaces()
                .has_moved_credential(&reader.auth(), "app")
        );
    }
}

#[test]
fn user_without_roles_gets_the_password_of_the_source_and_loses_its_tokens() {
    let mut target = target(FeatureLevel::MOVED_CREDENTIALS);
    target.add_app(Some("target"));
    let token = target.token();
    assert_eq!(target.bind(Credential::NoUser, &[]), taken());
    assert_eq!(target.bind(Credential::NoPassword, &[]), taken());
    assert!(target.accepts(&token));
    target.bind(password("source"), &[]).unwrap();
    target.step(SERVE).unwrap();
    target.assert_opens_with(password("source"));
    assert!(!target.accepts(&token));
    assert!(target.accepts(&target.token()));
}

#[test]
fn user_with_roles_is_replaced_only_if_it_is_adopted() {
    for hash in [Some("target"), None] {
        let mut target = target(FeatureLevel::MOVED_CREDENTIALS);
        target.add_app(hash);
        target.make_app_root();
        let token = target.token();
        assert_eq!(target.bind(password("source"), &["other"]), taken());
        target.apply("app", put("own", 0)).unwrap();
        target.bind(password("source"), &["app"]).unwrap();
        // A resumed move does not need the consent again.
        target.bind(password("changed"), &[]).unwrap();
        target.step(SERVE).unwrap();
        target.assert_opens_with(password("changed"));
        assert!(!target.accepts(&token));
    }
}

#[test]
fn canceled_move_leaves_an_adopted_user_as_it_was() {
    let mut target = target(FeatureLevel::MOVED_CREDENTIALS);
    target.add_app(Some("target"));
    target.make_app_root();
    let token = target.token();
    target.bind(password("source"), &["app"]).unwrap();
    target.step(MoveStep::Discard).unwrap();
    let mut target = target.restarted();
    assert!(target.accepts(&token));
    target.apply("app", put("own", 0)).unwrap();
    target.prepare();
    assert_eq!(target.bind(password("source"), &[]), taken());
}

#[test]
fn user_that_is_added_during_the_copy_does_not_open_the_keyspace() {
    let mut target = target(FeatureLevel::MOVED_CREDENTIALS);
    target.bind(Credential::NoUser, &[]).unwrap();
    target.add_app(Some("target"));
    target.step(SERVE).unwrap();
    target.assert_opens_with(Credential::NoUser);
}

#[test]
fn move_back_replaces_or_deletes_the_user_that_stayed_behind() {
    for credential in [password("new"), Credential::NoUser] {
        let mut cluster = Cluster::at(FeatureLevel::MOVED_CREDENTIALS);
        cluster.add_app(Some("old"));
        cluster.make_app_root();
        cluster.save("a", &["app"], Serving::Active).unwrap();
        let token = cluster.token();
        cluster.step(MoveStep::Freeze).unwrap();
        let seal = MoveStep::Seal {
            below: Revision(i64::MAX),
            endpoints: Vec::new(),
        };
        cluster.step(seal).unwrap();
        cluster.remove("a", true).unwrap();
        cluster.prepare();
        cluster.bind(credential.clone(), &[]).unwrap();
        cluster.step(SERVE).unwrap();
        cluster.assert_opens_with(credential);
        assert!(!cluster.accepts(&token));
    }
}

#[test]
fn client_or_former_client_of_another_keyspace_is_not_replaced() {
    let mut target = target(FeatureLevel::MOVED_CREDENTIALS);
    target.add_app(Some("target"));
    target.save("other", &["app"], Serving::Active).unwrap();
    let in_use = KeyspaceError::ClientTaken {
        client: "app".into(),
        keyspace: "other".into(),
    };
    assert_eq!(
        target.bind(password("source"), &["app"]),
        Err(in_use.into())
    );
    target.remove("other", true).unwrap();
    assert_eq!(target.bind(password("source"), &[]), taken());
}

#[test]
fn move_without_credentials_cannot_give_the_keyspace_to_a_user() {
    let missing = || Error::from(KeyspaceError::CredentialMissing("app".into()));
    let mut target = target(FeatureLevel::MOVED_CREDENTIALS);
    target.save("a", &["app"], Serving::Active).unwrap();
    target.add_app(Some("target"));
    assert_eq!(target.save("a", &["app"], Serving::Active), Err(missing()));
    let import = MoveStep::ImportExact {
        page: Page::default(),
        modified: Vec::new(),
        progress: Bytes::new(),
    };
    assert_eq!(target.step(import), Err(missing()));
    target.change_auth(AuthOp::DeleteUser {
        user: "app".to_owned(),
    });
    target.step(SERVE).unwrap();
    target.assert_opens_with(Credential::NoUser);
}

#[test]
fn activation_succeeds_if_the_level_rises_after_the_last_import() {
    let mut target = target(FeatureLevel::LINEAGES);
    target.add_app(Some("target"));
    target.save("a", &["app"], Serving::Active).unwrap();
    let raise = Op::RaiseFeatureLevel(FeatureLevel::MOVED_CREDENTIALS);
    target.apply("root", raise).unwrap();
    assert_eq!(
        target.store.feature_level(),
        FeatureLevel::MOVED_CREDENTIALS
    );
    target.step(SERVE).unwrap();
    target.assert_opens_with(password("target"));
}

#[test]
fn adopted_user_loses_its_roles_even_if_its_credential_stays() {
    let mut target = target(FeatureLevel::MOVED_CREDENTIALS);
    target.add_app(None);
    target.make_app_root();
    target.bind(Credential::NoPassword, &["app"]).unwrap();
    target.step(SERVE).unwrap();
    let auth = target.store.reader().auth();
    assert!(auth.user("app").unwrap().roles.is_empty());
}

#[test]
fn forced_activation_of_a_source_does_not_revive_the_password_that_it_once_received() {
    let mut cluster = target(FeatureLevel::MOVED_CREDENTIALS);
    cluster.bind(password("old"), &[]).unwrap();
    cluster.step(SERVE).unwrap();
    cluster.change_auth(AuthOp::SetPassword {
        user: "app".to_owned(),
        hash: "new".to_owned(),
    });
    cluster.step(MoveStep::Freeze).unwrap();
    let seal = MoveStep::Seal {
        below: Revision(i64::MAX),
        endpoints: Vec::new(),
    };
    cluster.step(seal).unwrap();
    cluster.step(SERVE).unwrap();
    cluster.assert_opens_with(password("new"));
}

#[test]
fn entries_of_feature_level_4_apply_as_before() {
    let mut target = target(FeatureLevel::LINEAGES);
    target.add_app(Some("target"));
    let level = KeyspaceError::Level {
        required: FeatureLevel::MOVED_CREDENTIALS,
        current: FeatureLevel::LINEAGES,
    };
    assert_eq!(target.bind(password("source"), &[]), Err(level.into()));
    target.save("a", &["app"], Serving::Active).unwrap();
    target.step(SERVE).unwrap();
    target.assert_opens_with(password("target"));
}

#[test]
fn invalid_credentials_are_rejected_before_they_are_stored() {
    let mut target = target(FeatureLevel::MOVED_CREDENTIALS);
    let too_long = KeyspaceError::InvalidHash("app".into());
    assert_eq!(
        target.bind(password(&"x".repeat(1025)), &[]),
        Err(too_long.into())
    );
    let as_root = MoveStep::Bind {
        credentials: [("root".into(), Credential::NoUser)].into(),
        adopted: ["root".into()].into(),
    };
    assert_eq!(target.step(as_root), Err(KeyspaceError::RootClient.into()));
    assert_eq!(target.credentials(), None);
    target.step(SERVE).unwrap();
    let is_active = KeyspaceError::Changed("a".into());
    assert_eq!(target.bind(password("late"), &[]), Err(is_active.into()));
}
