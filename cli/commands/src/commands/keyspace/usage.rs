//! `quorate keyspace usage`: shows a tenant the size and the quota of each of its partitions.

use crate::client::{Client, rpc};
use crate::failure::Failure;
use crate::options::{Common, Format};
use crate::output::{Printer, size};
use quorate_api::etcdserverpb::StatusRequest;
use serde_json::json;

pub async fn show(common: &Common) -> Result<(), Failure> {
    let mut rows = Vec::new();
    let mut documents = Vec::new();
    for (name, client) in Client::new(common)?.router().await?.partitions() {
        let call = rpc!(maintenance.status(StatusRequest {}));
        let status = Client::of(client).read("reading the usage", call).await?;
        let used = status.db_size_in_use;
        let quota = status.db_size_quota.max(0);
        let limit = if quota > 0 {
            size(quota)
        } else {
            "-".to_owned()
        };
        rows.push(vec![name.unwrap_or("-").to_owned(), size(used), limit]);
        documents.push(json!({"name": name, "used_bytes": used, "quota_bytes": quota}));
    }
    let document = json!({"partitions": documents});
    Printer::new(common, Format::Table).records(&["PARTITION", "USED", "QUOTA"], rows, &document)
}
