//! `quorate edit`: edits a value in a text editor without overwriting a concurrent change.

use std::ffi::OsString;
use std::io::Write as _;
use std::path::Path;

use clap::Args;

use super::changes::{self, Change};
use crate::client::Client;
use crate::failure::Failure;
use crate::input::{key_bytes, read_file};
use crate::options::{Common, Format};
use crate::output::{Printer, difference, shown};

/// Options of `edit`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate edit app/config
  EDITOR='code --wait' quorate edit app/config

VISUAL or EDITOR selects the editor, and the default is vi. If another client changes the key \
while you edit it, nothing is saved. The command then shows that change and keeps your text in a \
file. The key keeps its lease.")]
pub struct EditArgs {
    /// The key. It is created if it does not exist.
    #[arg(value_name = "KEY")]
    key: OsString,
}

pub async fn run(args: EditArgs, common: &Common) -> Result<(), Failure> {
    let key = key_bytes(&args.key)?;
    let client = Client::new(common)?;
    let printer = Printer::new(common, Format::Simple);
    let before = changes::read(&client, &key, 0).await?;
    let old = before
        .as_ref()
        .map(|kv| kv.value.clone())
        .unwrap_or_default();
    if std::str::from_utf8(&old).is_err() || old.contains(&0) {
        return Err(Failure::refused(format!(
            "the value of key {} is binary, and an editor would corrupt it. Use `quorate get \
             --print-value-only` and `quorate put --value-file` instead.",
            shown(&key)
        )));
    }
    // Give the temporary file the key's extension, so that the editor picks the right syntax.
    let name = key.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
    let name = name
        .iter()
        .filter(|byte| byte.is_ascii_alphanumeric() || **byte == b'.')
        .take(40);
    let suffix = format!("-{}", String::from_iter(name.copied().map(char::from)));
    let no_file = |why: std::io::Error| {
        Failure::refused(format!("cannot use a temporary file: {why}. Check TMPDIR."))
    };
    let file = tempfile::Builder::new()
        .prefix("quorate-")
        .suffix(&suffix)
        .tempfile();
    let mut file = file.map_err(no_file)?;
    file.write_all(&old).map_err(no_file)?;
    let (_, path) = file.keep().map_err(|why| no_file(why.error))?;
    let kept = format!("Your text is in {}", path.display());

    let mut new = edited(&path).map_err(|it| it.and(&kept))?;
    // Most editors append a final newline. Remove it unless the original value had one.
    new.pop_if(|last| *last == b'\n' && !old.ends_with(b"\n"));
    if new == old {
        eprintln!("No changes were made.");
    } else {
        let change = Change::put(key.into(), before, new.into());
        save(&client, &printer, change)
            .await
            .map_err(|failure| failure.and(&kept))?;
    }
    std::fs::remove_file(path).map_err(no_file)
}

fn edited(path: &Path) -> Result<Vec<u8>, Failure> {
    let mut named = ["VISUAL", "EDITOR"]
        .into_iter()
        .filter_map(|name| std::env::var(name).ok());
    let editor = named
        .find(|it| !it.is_empty())
        .unwrap_or_else(|| "vi".to_owned());
    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", &format!("{editor} \"$0\"")]).arg(path);
    match shell.status() {
        Ok(status) if status.success() => read_file(path),
        _ => Err(Failure::refused(format!(
            "the editor `{editor}` failed, and nothing was saved. Set VISUAL or EDITOR to use \
             another editor."
        ))),
    }
}

async fn save(client: &Client, printer: &Printer, mut change: Change) -> Result<(), Failure> {
    if changes::try_apply(client, std::slice::from_ref(&change)).await? {
        return printer.done();
    }
    change.after = changes::read(client, &change.key, 0).await?;
    let key = shown(&change.key);
    difference::print(printer, &change)?;
    Err(Failure::refused(format!(
        "another client changed key {key} while you edited it, as shown above. Nothing was saved."
    )))
}
