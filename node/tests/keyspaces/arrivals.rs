//! Tests the users that a move brings: their logins during the move, and declared users after it.

use super::Pool;
use quorate_api::admin::v1 as pb;
use serde_json::{Value, json};

impl Pool {
    fn step(&self, mut step: Value) {
        step["name"] = json!("new");
        step["move_id"] = json!(3);
        step["generation"] = self.keyspace("new")["generation"].take();
        self.ok(&self.root, "keyspace/move", step);
    }

    /// Starts a move of the keyspace `new`, whose client `app` has the password `shop`.
    fn bind_app(&self) {
        let request = json!({"name": "shop", "credentials": true});
        let listed = self.ok(&self.root, "keyspace/list", request);
        let hash = &listed["keyspaces"][0]["credentials"]["clients"][0]["password_hash"];
        let clients = json!([{"client": "app", "password_hash": hash}]);
        self.step(json!({"prepare": {"revision": 100}}));
        self.step(json!({"bind": {"credentials": {"clients": clients}}}));
    }

    /// Returns the error message, which is empty if `app` can log in with this password.
    fn log_in(&self, password: &str) -> String {
        let login = json!({"name": "app", "password": password});
        let response = self.post("", "auth/authenticate", login);
        response["message"].as_str().unwrap_or_default().to_owned()
    }

    /// Declares that the only user is `app` with this password, or that there is no user.
    async fn declare(&self, password: Option<&str>) -> Result<(), tonic::Status> {
        let address = self.lone.node.admin_addr().expect("an admin port");
        let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{address}"));
        let mut admin = quorate_api::client::admin(endpoint.expect("a URL").connect_lazy());
        let app = password.map(|password| pb::DeclaredUser {
            name: "app".to_owned(),
            password: Some(password.to_owned()),
            roles: Vec::new(),
        });
        let request = pb::DeclareAuthRequest {
            enabled: true,
            users: Some(pb::DeclaredUsers {
                all: Vec::from_iter(app),
            }),
            ..pb::DeclareAuthRequest::default()
        };
        admin.declare_auth(request).await.map(drop)
    }
}

#[tokio::test]
async fn login_before_the_activation_can_be_retried() {
    let pool = Pool::new().await;
    pool.bind_app();
    assert!(pool.log_in("shop").contains("is moving"));
    pool.step(json!({"activate": {}}));
    assert_eq!(pool.log_in("shop"), "");
    assert!(pool.log_in("other").contains("authentication failed"));
}

#[tokio::test]
async fn declared_users_take_over_a_moved_user_only_with_its_password() {
    let pool = Pool::new().await;
    pool.bind_app();
    pool.step(json!({"activate": {}}));
    pool.declare(None).await.unwrap();
    assert_eq!(pool.log_in("shop"), "");
    let conflict = pool.declare(Some("other")).await.unwrap_err();
    assert!(conflict.message().contains("Declare that password"));
    assert_eq!(pool.log_in("shop"), "");

    pool.declare(Some("shop")).await.unwrap();
    assert_eq!(pool.log_in("shop"), "");
    pool.declare(Some("rotated")).await.unwrap();
    assert_eq!(pool.log_in("rotated"), "");
    pool.declare(None).await.unwrap();
    assert!(pool.log_in("rotated").contains("authentication failed"));
}
