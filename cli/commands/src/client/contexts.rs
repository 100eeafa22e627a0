//! Contexts: named endpoints, user names and TLS options, stored in a JSON file.
//!
//! A context never stores a password. Its credentials are sent only to its own endpoints.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{ErrorKind, Read as _, Write as _};
use std::path::PathBuf;

use clap::ArgMatches;
use clap::parser::ValueSource;
use serde::{Deserialize, Serialize};

use crate::client::endpoints::Endpoints;
use crate::client::security::{TLS_OPTIONS, TlsArgs};
use crate::failure::Failure;
use crate::options::Common;

const BYTES_MAX: u64 = 8 << 20;

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "an object with `contexts`")]
pub struct Contexts {
    pub current: Option<String>,
    pub contexts: BTreeMap<String, Context>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with `endpoints`")]
pub struct Context {
    pub endpoints: String,
    pub user: Option<String>,
    #[serde(default)]
    pub tls: TlsArgs,
}

fn path() -> Option<PathBuf> {
    let variable = |name| {
        std::env::var_os(name)
            .filter(|value| !value.is_empty())
            .map(PathBuf::from)
    };
    let folder = variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")?.join(".config")));
    variable("QUORATE_CONTEXTS").or_else(|| Some(folder?.join("quorate/contexts.json")))
}

impl Contexts {
    pub fn read() -> Result<Self, Failure> {
        let Some(path) = path() else {
            return Ok(Self::default());
        };
        let wrong = |why: String| {
            let path = path.display();
            Failure::usage(format!(
                "cannot read {path}: {why}. Fix or delete the file."
            ))
        };
        let mut bytes = Vec::new();
        match File::open(&path).and_then(|file| file.take(BYTES_MAX + 1).read_to_end(&mut bytes)) {
            Ok(len) if len as u64 > BYTES_MAX => {
                Err(wrong(format!("it is longer than {BYTES_MAX} bytes")))
            }
            Ok(_) => {
                let json =
                    quorate_api::text::json(&bytes).map_err(|why| wrong(format!("it {why}")))?;
                serde_json::from_slice(&json).map_err(|why| wrong(why.to_string()))
            }
            Err(why) if why.kind() == ErrorKind::NotFound => Ok(Self::default()),
            Err(why) => Err(wrong(why.to_string())),
        }
    }

    /// Writes the contexts file atomically. Only its owner can read it.
    pub fn write(&self) -> Result<(), Failure> {
        let path = path().ok_or_else(|| {
            Failure::usage(
                "HOME is not set. Set QUORATE_CONTEXTS to the path of the contexts file.",
            )
        })?;
        let write = || -> std::io::Result<()> {
            let mut folder = std::path::absolute(&path)?;
            folder.pop();
            std::fs::create_dir_all(&folder)?;
            let mut file = tempfile::NamedTempFile::new_in(folder)?;
            writeln!(file, "{}", serde_json::to_string_pretty(self)?)?;
            Ok(file.persist(&path).map(drop)?)
        };
        write().map_err(|why| Failure::refused(format!("cannot write {}: {why}.", path.display())))
    }

    pub fn get(&self, name: &str) -> Result<&Context, Failure> {
        self.contexts.get(name).ok_or_else(|| {
            Failure::usage(format!(
                "context {name:?} does not exist. See `quorate context list`."
            ))
        })
    }
}

impl Context {
    /// Returns `common` with the endpoints, the user and the TLS options of this context.
    pub fn over(&self, common: &Common) -> Result<Common, Failure> {
        let mut common = common.clone();
        common.endpoints = Endpoints::parse(&self.endpoints).map_err(Failure::usage)?;
        common.login.login = self.user.clone();
        common.tls = self.tls.clone();
        Ok(common)
    }
}

/// A variable that is left over from a live switch must not redirect a change of the members.
fn reject_hidden_admin(matches: &ArgMatches) -> Result<(), Failure> {
    let Some(("member", member)) = matches.subcommand() else {
        return Ok(());
    };
    let is_typed = |id: &str| matches.value_source(id) == Some(ValueSource::CommandLine);
    let is_hidden = member.value_source("admin") == Some(ValueSource::EnvVariable);
    if is_hidden && (is_typed("endpoints") || is_typed("context")) {
        return Err(Failure::usage(
            "QUORATE_ADMIN may lead to another cluster than the selected endpoints. Unset it to use \
             them, or pass --admin.",
        ));
    }
    Ok(())
}

/// Returns the effective options. An explicitly selected context overrides environment variables.
/// The current context applies only if no endpoints are given. Command-line flags override both.
pub fn resolve(common: Common, matches: &ArgMatches) -> Result<Common, Failure> {
    reject_hidden_admin(matches)?;
    let least = match common.context {
        Some(_) => ValueSource::CommandLine,
        None => ValueSource::EnvVariable,
    };
    let is_given = |id: &str| matches.value_source(id) >= Some(least);
    if is_given("endpoints") {
        if matches.value_source("context") == Some(ValueSource::CommandLine) {
            return Err(Failure::usage(
                "--context and --endpoints cannot be used together. Omit one of them.",
            ));
        }
        return Ok(common);
    }
    let contexts = Contexts::read()?;
    let Some(name) = common.context.as_ref().or(contexts.current.as_ref()) else {
        if std::env::var_os("ETCDCTL_ENDPOINTS").is_some() {
            eprintln!(
                "warning: ETCDCTL_ENDPOINTS is ignored, so this command uses {}. Set \
                 QUORATE_ENDPOINTS instead.",
                common.endpoints
            );
        }
        return Ok(common);
    };
    let mut resolved = contexts.get(name)?.over(&common)?;
    resolved.context = Some(name.clone());
    if is_given("login") {
        resolved.login = common.login;
    }
    if TLS_OPTIONS.into_iter().any(is_given) {
        resolved.tls = common.tls;
    }
    Ok(resolved)
}
