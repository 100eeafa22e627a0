//! `quorate context`: manages named connection settings for clusters.

use clap::{Args, Subcommand};
use serde_json::json;

use crate::client::contexts::{Context, Contexts};
use crate::failure::Failure;
use crate::options::{Common, Format};
use crate::output::Printer;

/// Options of `context`.
#[derive(Args, Debug)]
#[command(
    arg_required_else_help = true,
    after_help = "\
Examples:
  quorate context add prod --endpoints https://kv.example:2379 --cacert ca.crt
  quorate ls --context prod    use the context for one command
  quorate context use prod     make the context the default
  quorate context list

Contexts are stored in ~/.config/quorate/contexts.json, or in the file that QUORATE_CONTEXTS \
specifies. Passwords are not stored. Set QUORATE_PASSWORD to provide one."
)]
pub struct ContextArgs {
    #[command(subcommand)]
    command: ContextCommand,
}

#[derive(Debug, Subcommand)]
enum ContextCommand {
    /// Save --endpoints, --user and the TLS options under a name.
    Add {
        /// The context name, which can contain letters, digits, `-` and `_`.
        name: String,
    },
    /// Set the current context, which commands use by default.
    Use {
        /// The context name. Omit it to unset the current context.
        #[arg(value_name = "CONTEXT")]
        name: Option<String>,
    },
    /// List all contexts. A * marks the current one.
    List,
    /// Remove a context.
    #[command(alias = "delete")]
    Remove {
        /// The context name.
        #[arg(value_name = "CONTEXT")]
        name: String,
    },
}

pub fn run(args: ContextArgs, common: &Common) -> Result<(), Failure> {
    let mut all = Contexts::read()?;
    match args.command {
        ContextCommand::List => return list(&all, &Printer::new(common, Format::Table)),
        ContextCommand::Add { name } => {
            if !is_name(&name) {
                return Err(Failure::usage(format!(
                    "{name:?} is not a valid context name. Use only letters, digits, - and _."
                )));
            }
            if all.contexts.contains_key(&name) {
                return Err(Failure::usage(format!(
                    "context {name:?} already exists. Remove it first, or choose another name."
                )));
            }
            all.contexts.insert(name, of(common)?);
        }
        ContextCommand::Use { name } => {
            name.as_deref().map(|name| all.get(name)).transpose()?;
            all.current = name;
        }
        ContextCommand::Remove { name } => {
            all.get(&name)?;
            all.contexts.remove(&name);
            all.current.take_if(|current| *current == name);
        }
    }
    all.write()?;
    Printer::new(common, Format::Simple).done()
}

pub fn is_name(text: &str) -> bool {
    !text.is_empty()
        && text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
}

fn of(common: &Common) -> Result<Context, Failure> {
    let user = common.login.login.clone();
    if user.as_ref().is_some_and(|user| user.contains(':')) {
        return Err(Failure::usage(
            "a context cannot store a password. Use --user NAME, and set QUORATE_PASSWORD when \
             you use the context.",
        ));
    }
    common.tls.client()?;
    Ok(Context {
        endpoints: common.endpoints.urls().join(","),
        user,
        tls: common.tls.clone().absolute(),
    })
}

fn list(all: &Contexts, printer: &Printer) -> Result<(), Failure> {
    let row = |(name, context): (&String, &Context)| {
        let star = if all.current.as_ref() == Some(name) {
            "*"
        } else {
            ""
        };
        let user = context.user.clone().unwrap_or_default();
        vec![format!("{name}{star}"), context.endpoints.clone(), user]
    };
    let rows = all.contexts.iter().map(row).collect();
    printer.records(&["NAME", "ENDPOINTS", "USER"], rows, &json!(all))
}
