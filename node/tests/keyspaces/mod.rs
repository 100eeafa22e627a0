//! Tests keyspaces through the gateway, gRPC and plain HTTP. `cargo xtask differential` compares a
//! keyspace's responses with etcd's.

mod arrivals;
mod departures;
mod isolation;
mod limits;
mod load;
mod routes;

use crate::auth::post;
use crate::test_node::{TestNode, until};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

/// A member with the keyspace `shop`, and the neighbor `shop0`.
struct Pool {
    lone: TestNode,
    root: String,
    shop: String,
    neighbor: String,
}

fn encoded(bytes: impl AsRef<[u8]>) -> String {
    STANDARD.encode(bytes)
}

impl Pool {
    async fn new() -> Self {
        Self::of(TestNode::new().await).await
    }

    async fn of(lone: TestNode) -> Self {
        let mut pool = Self {
            lone,
            root: String::new(),
            shop: String::new(),
            neighbor: String::new(),
        };
        let has_risen = async || pool.post("", "upgrade/raise", json!({}))["error"].is_null();
        until("the feature level to rise", has_risen).await;
        for name in ["root", "shop", "shop0"] {
            pool.ok("", "auth/user/add", json!({"name": name, "password": name}));
        }
        pool.ok(
            "",
            "auth/user/grant",
            json!({"user": "root", "role": "root"}),
        );
        pool.ok("", "auth/enable", json!({}));
        [pool.root, pool.shop, pool.neighbor] = ["root", "shop", "shop0"].map(|name| {
            let answer = pool.ok(
                "",
                "auth/authenticate",
                json!({"name": name, "password": name}),
            );
            answer["token"].as_str().expect("a token").to_owned()
        });
        for name in ["shop", "shop0"] {
            pool.save(name, json!({}));
        }
        pool
    }

    fn post(&self, token: &str, path: &str, body: Value) -> Value {
        post(&self.lone, token, path, &body)
    }

    fn ok(&self, token: &str, path: &str, body: Value) -> Value {
        let answer = self.post(token, path, body);
        assert!(answer["error"].is_null(), "{path}: {answer}");
        answer
    }

    fn keyspace(&self, name: &str) -> Value {
        self.ok(&self.root, "keyspace/list", json!({"name": name}))["keyspaces"][0].clone()
    }

    /// Creates or replaces a keyspace, whose only client is the user of the same name.
    fn save(&self, name: &str, mut settings: Value) {
        settings["clients"] = json!([name]);
        let generation = self.keyspace(name)["generation"].take();
        let body = json!({"name": name, "generation": generation, "settings": settings});
        self.ok(&self.root, "keyspace/set", body);
    }

    /// Returns the error message, which is empty if the put has succeeded.
    fn put(&self, token: &str, key: &str, value: impl AsRef<[u8]>) -> String {
        let answer = self.post(
            token,
            "kv/put",
            json!({"key": encoded(key), "value": encoded(value)}),
        );
        answer["message"].as_str().unwrap_or_default().to_owned()
    }
}

#[tokio::test]
async fn the_admin_port_manages_keyspaces_without_a_user() {
    use quorate_api::keyspace::v1 as pb;
    let pool = Pool::new().await;
    let url = format!("http://{}", pool.lone.node.admin_addr().unwrap());
    let channel = tonic::transport::Endpoint::from_shared(url).unwrap();
    let mut admin = quorate_api::client::admin(channel.connect_lazy());
    assert_eq!(pool.put(&pool.shop, "a", "b"), "");
    let name = "shop".to_owned();
    let listed = admin.list_keyspaces(pb::ListRequest {
        name: name.clone(),
        credentials: false,
    });
    let [shop] = &listed.await.unwrap().into_inner().keyspaces[..] else {
        panic!("one keyspace has this name");
    };
    assert_eq!(shop.keys, 1);

    let without_clients = pb::SetRequest {
        name: name.clone(),
        generation: shop.generation,
        settings: None,
        routes: None,
    };
    let saved = admin.set_keyspace(without_clients.clone()).await.unwrap();
    assert!(pool.put(&pool.shop, "a", "c").contains("permission denied"));
    let repeated = admin.set_keyspace(without_clients).await.unwrap_err();
    assert_eq!(repeated.code(), tonic::Code::Aborted);

    let removal = pb::RemoveRequest {
        name,
        generation: saved.into_inner().generation,
        delete_keys: true,
    };
    admin.remove_keyspace(removal).await.unwrap();
    assert!(pool.keyspace("shop").is_null());
}
