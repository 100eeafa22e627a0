//! `quorate operator`: runs the operator, prints the CRDs, and validates manifests.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use quorate_operator::Checked;
use serde_json::{Value, json};

use super::operator_run;
use crate::failure::Failure;
use crate::input;
use crate::options::{Common, Format};
use crate::output::{Printer, counted};

/// Options of `operator`.
#[derive(Args, Debug)]
#[command(
    arg_required_else_help = true,
    after_help = "\
Examples:
  quorate operator run
  quorate operator crd | kubectl apply -f -
  quorate operator check deploy/examples/kvcluster.yaml"
)]
pub struct OperatorArgs {
    #[command(subcommand)]
    command: OperatorCommand,
}

#[derive(Debug, Subcommand)]
enum OperatorCommand {
    /// Run the operator on Kubernetes.
    Run(Box<operator_run::RunArgs>),
    /// Print the CustomResourceDefinitions.
    #[command(after_help = "Example:\n  quorate operator crd | kubectl apply -f -")]
    Crd,
    /// Validate a manifest without applying it.
    #[command(after_help = "\
Example:
  quorate operator check deploy/examples/kvcluster.yaml

The exit code is 2 if the manifest is invalid.")]
    Check {
        /// A YAML file with KvCluster and KvKeyspace resources.
        #[arg(value_name = "MANIFEST")]
        manifest: PathBuf,
    },
}

pub async fn run(args: OperatorArgs, common: &Common) -> Result<(), Failure> {
    let printer = Printer::new(common, Format::Simple);
    match args.command {
        OperatorCommand::Run(args) => operator_run::run(*args).await,
        OperatorCommand::Crd => {
            let yaml = quorate_operator::crd_yaml()
                .map_err(|error| Failure::refused(error.to_string()))?;
            printer.raw(yaml.as_bytes())
        }
        OperatorCommand::Check { manifest: path } => {
            let shown = path.display().to_string();
            let text = quorate_api::text::decode(&input::read(Some(&path), 1)?)
                .map_err(|why| Failure::usage(format!("{shown}: {why}.")))?;
            let checked = quorate_operator::check(&shown, &text, crate::commands::member_settings)
                .map_err(Failure::usage)?;
            match printer.format() {
                Format::Json => printer.json(&document(&checked)),
                Format::Simple | Format::Table => print(&printer, &shown, &checked),
            }
        }
    }
}

fn document(checked: &Checked) -> Value {
    let clusters = Vec::from_iter(
        checked
            .clusters
            .iter()
            .map(|cluster| json!({"name": cluster.name, "replicas": cluster.replicas, "warnings": cluster.warnings})),
    );
    // If the manifest has one cluster, repeat its fields at the JSON's top level for scripts.
    let mut document = match &clusters[..] {
        [only] => only.clone(),
        _ => json!({}),
    };
    let keyspace = |(name, count): &(String, usize)| json!({"name": name, "partitions": count});
    document["keyspaces"] = checked.keyspaces.iter().map(keyspace).collect();
    document["clusters"] = clusters.into();
    document["keyspace_warnings"] = checked.warnings.clone().into();
    document
}

fn print(printer: &Printer, file: &str, checked: &Checked) -> Result<(), Failure> {
    for cluster in &checked.clusters {
        for warning in &cluster.warnings {
            printer.line(format!("warning: {warning}"))?;
        }
        let name = &cluster.name;
        let count = cluster.replicas;
        let noun = if count == 1 { "member" } else { "members" };
        printer.line(format!("{file}: cluster {name:?}, {count} {noun}"))?;
    }
    for warning in &checked.warnings {
        printer.line(format!("warning: {warning}"))?;
    }
    for (name, count) in &checked.keyspaces {
        let partitions = counted(*count, "partition");
        printer.line(format!("{file}: keyspace {name:?}, {partitions}"))?;
    }
    Ok(())
}
