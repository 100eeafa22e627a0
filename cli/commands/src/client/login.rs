//! Reads the user's name and password from `--user`, the environment or the terminal.

use clap::Args;
use std::collections::BTreeMap;
use std::io::IsTerminal as _;
use std::sync::{Mutex, PoisonError};

use crate::failure::Failure;
use crate::input::password::ask_unseen;

/// The passwords typed so far, by prompt, so that a command asks for each one once.
static TYPED: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());

#[derive(Args, Clone, Debug)]
pub struct LoginArgs {
    /// The user to authenticate as. The password can also be in QUORATE_PASSWORD, or be typed.
    #[arg(
        long = "user",
        global = true,
        value_name = "NAME[:PASSWORD]",
        env = "QUORATE_USER",
        hide_env_values = true
    )]
    pub login: Option<String>,
}

impl LoginArgs {
    /// Returns the name and the password. `context` tells the user which cluster a prompt is for.
    pub fn credentials(&self, context: Option<&str>) -> Result<Option<(String, String)>, Failure> {
        let Some(user) = self.login.clone() else {
            return Ok(None);
        };
        if let Some((name, password)) = user.split_once(':') {
            return Ok(Some((name.to_owned(), password.to_owned())));
        }
        let password = std::env::var("QUORATE_PASSWORD").ok();
        match password.or_else(|| prompt(&user, context)) {
            Some(password) => Ok(Some((user, password))),
            None => Err(Failure::usage(format!(
                "no password was given for user {user}. Set QUORATE_PASSWORD, or use --user \
                 NAME:PASSWORD."
            ))),
        }
    }
}

/// Asks for a password on a terminal. Shell completion discards standard error, so it never asks.
fn prompt(user: &str, context: Option<&str>) -> Option<String> {
    let place = context.map_or(String::new(), |name| format!(" in {name}"));
    let prompt =
        crate::output::text::printable(&format!("Password of {user}{place}: ")).into_owned();
    let mut typed = TYPED.lock().unwrap_or_else(PoisonError::into_inner);
    let has_terminal = std::io::stdin().is_terminal() && std::io::stderr().is_terminal();
    if has_terminal && !typed.contains_key(&prompt) {
        let line = ask_unseen(&prompt).ok()?;
        typed.insert(prompt.clone(), line.lines().next()?.to_owned());
    }
    typed.get(&prompt).cloned()
}
