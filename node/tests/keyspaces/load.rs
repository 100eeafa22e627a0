//! Tests the load counters of a keyspace's clients.

use super::{Pool, encoded};
use crate::load::{load, rows};
use serde_json::json;

#[tokio::test]
async fn tenant_sees_only_its_own_load_in_its_current_keyspace() {
    let pool = Pool::new().await;
    assert_eq!(pool.put(&pool.shop, "orders/1", "x"), "");
    assert_eq!(pool.put(&pool.neighbor, "secret/1", "x"), "");
    let own = load(&pool.lone, &pool.shop);
    for list in ["clients", "users", "prefixes"] {
        assert_eq!(own[list].as_array().unwrap().len(), 1, "{own}");
        assert_eq!(own[list][0]["keyspace"], "shop");
    }
    assert_eq!(own["prefixes"][0]["prefix"], encoded("orders/"));
    let all = load(&pool.lone, &pool.root);
    assert_eq!(rows(&all["prefixes"], "keyspace", "shop0").len(), 1);

    let generation = pool.keyspace("shop")["generation"].take();
    let removal = json!({"name": "shop", "generation": generation, "delete_keys": true});
    pool.ok(&pool.root, "keyspace/remove", removal);
    pool.save("shop", json!({}));
    let successor = pool.ok(&pool.shop, "inspect/load", json!({}));
    assert!(successor["prefixes"].is_null(), "{successor}");
}
