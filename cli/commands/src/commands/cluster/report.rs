//! `quorate report`: writes a support bundle that contains no keys, values or credentials.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use clap::Args;
use quorate_api::inspect::v1::{OverviewRequest, SlowRequest, SlowRequestsRequest};
use quorate_api::moment;
use serde_json::{Map, Value, json};

use super::member;
use crate::client::{Client, rpc};
use crate::failure::Failure;
use crate::options::{Common, Format};
use crate::output::{Printer, counted};

/// Options of `report`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate report
  quorate report /tmp/incident.json

The report is one JSON file with every member's status, metrics and slow requests, and the \
cluster status from the operator. It contains member names and addresses. It contains no keys, \
values, user names or passwords.")]
pub struct ReportArgs {
    /// The file to create. It must not exist.
    #[arg(value_name = "FILE", default_value = "quorate-report.json")]
    file: PathBuf,
}

pub async fn run(args: &ReportArgs, common: &Common) -> Result<(), Failure> {
    let client = Client::new(common)?;
    // Listing the members can fail without a quorum, which is when a report is needed most.
    let listed = member::client_endpoints(&client).await;
    let mut members = Map::new();
    for endpoint in [
        listed.map_or(Vec::new(), |listed| listed.0),
        client.endpoints().0,
    ]
    .concat()
    {
        let found = of_member(&client.with_endpoints(std::slice::from_ref(&endpoint))?).await;
        let id = &found["status"]["member_id"];
        let is_same = |member: &Value| member["status"]["member_id"] == *id;
        if id.is_null() || !members.values().any(is_same) {
            members.insert(endpoint.to_string(), found);
        }
    }
    let answered = members.values().filter(|it| it["error"].is_null()).count();
    if let (0, Some(first)) = (answered, members.values().next()) {
        return Err(Failure::refused(
            first["error"].as_str().unwrap_or_default(),
        ));
    }
    write(&args.file, json!({"members": members}))?;
    let file = args.file.display().to_string();
    let row = vec![format!("{file}: {} answered", counted(answered, "member"))];
    let document = json!({"file": file, "members": answered});
    Printer::new(common, Format::Simple).records(&["REPORT"], vec![row], &document)
}

/// Returns one member's part of the report, or an object with `error` if the request fails.
pub async fn of_member(client: &Client) -> Value {
    let request = OverviewRequest { with_metrics: true };
    let call = rpc!(inspect.overview(request));
    let overview = match client.read("collecting the report", call).await {
        Ok(overview) => overview,
        Err(why) => return json!({"error": why.to_string()}),
    };
    let call = rpc!(inspect.slow_requests(SlowRequestsRequest {}));
    let without_names = |slow: &SlowRequest| {
        json!({
            "time": moment::shown(slow.unix_ms), "kind": slow.kind, "error": slow.error,
            "check_us": slow.check_us, "room_us": slow.room_us, "quorum_us": slow.quorum_us,
            "read_us": slow.read_us,
        })
    };
    let slow: Value = match client.read("slow requests", call).await {
        Ok(slow) => slow.requests.iter().map(without_names).collect(),
        Err(why) => why.to_string().into(),
    };
    let parsed = |text: &str| serde_json::from_str::<Value>(text).unwrap_or_default();
    let is_telling = |line: &&str| !line.starts_with('#') && !line.ends_with("} 0");
    json!({
        "status": parsed(&overview.status),
        "operator": parsed(&overview.operator_status),
        "operator_age_ms": overview.operator_status_age_ms,
        "slow_requests": slow,
        "metrics": Vec::from_iter(overview.metrics.lines().filter(is_telling)),
    })
}

pub fn write(path: &Path, mut report: Value) -> Result<(), Failure> {
    report["made_by"] = format!("quorate {}", env!("CARGO_PKG_VERSION")).into();
    report["made_at"] = now().into();
    let text = format!("{report:#}\n");
    let written =
        std::fs::File::create_new(path).and_then(|mut file| file.write_all(text.as_bytes()));
    written.map_err(|why| {
        Failure::refused(format!(
            "cannot create {}: {why}. Specify another file.",
            path.display()
        ))
    })
}

pub fn now() -> String {
    let since = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    moment::shown(u64::try_from(since.as_millis()).unwrap_or_default())
}
