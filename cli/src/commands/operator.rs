//! `quorate operator`: runs the operator, prints the KvCluster CRD, and validates manifests.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde_json::json;

use super::operator_run;
use crate::failure::Failure;
use crate::input;
use crate::options::{Common, Format};
use crate::output::Printer;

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
    /// Validate a KvCluster manifest without applying it.
    #[command(after_help = "\
Example:
  quorate operator check deploy/examples/kvcluster.yaml

The exit code is 2 if the manifest is invalid.")]
    Check {
        /// The KvCluster manifest (YAML).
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
            let desired = quorate_operator::validated(&shown, &text, super::member_settings)
                .map_err(Failure::usage)?;
            if printer.format() == Format::Json {
                return printer.json(&json!({
                    "name": desired.name,
                    "replicas": desired.replicas,
                    "warnings": desired.warnings,
                }));
            }
            for warning in &desired.warnings {
                printer.line(format!("warning: {warning}"))?;
            }
            let members = if desired.replicas == 1 {
                "member"
            } else {
                "members"
            };
            printer.line(format!(
                "{shown}: cluster {:?}, {} {members}",
                desired.name, desired.replicas
            ))
        }
    }
}
