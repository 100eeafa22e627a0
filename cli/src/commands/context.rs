//! `quorate context`: keep the options of several clusters under names.

use clap::{Args, Subcommand};
use serde_json::json;

use crate::contexts::{Context, Contexts};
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
  quorate ls --context prod               for one command
  quorate context use prod                from now on
  quorate context list

They are kept in ~/.config/quorate/contexts.json, or in the file that QUORATE_CONTEXTS names. \
Passwords are not: set QUORATE_PASSWORD."
)]
pub struct ContextArgs {
    #[command(subcommand)]
    command: ContextCommand,
}

#[derive(Debug, Subcommand)]
enum ContextCommand {
    /// Keep --endpoints, --user and the options of TLS under a name.
    Add {
        /// Letters, digits, `-` and `_`.
        name: String,
    },
    /// Make a context the one for commands that name no cluster.
    Use {
        /// Without one, commands go to localhost:2379 again.
        #[arg(value_name = "CONTEXT")]
        name: Option<String>,
    },
    /// Show all contexts; a star marks the current one.
    List,
    /// Forget a context.
    Remove {
        /// Its name.
        #[arg(value_name = "CONTEXT")]
        name: String,
    },
}

pub fn run(args: ContextArgs, common: &Common) -> Result<(), Failure> {
    let mut all = Contexts::read()?;
    match args.command {
        ContextCommand::List => return list(&all, &Printer::new(common, Format::Table)),
        ContextCommand::Add { name } => {
            if !is_name(&name) || all.contexts.contains_key(&name) {
                return Err(Failure::usage(format!(
                    "{name:?} is taken, or is not a name of letters, digits, - and _. Choose another."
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
            "a context keeps no password. Write --user NAME, and set QUORATE_PASSWORD when you use it.",
        ));
    }
    common.tls.client()?;
    Ok(Context {
        endpoints: common.endpoints.urls(),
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
