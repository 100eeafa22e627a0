//! `quorate completion`: shell completion of commands, options, contexts and keys.
//!
//! Each shell's script only passes the current line to `quorate __complete`, which does the work.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::{Arg, Args, Command, FromArgMatches as _, ValueEnum};
use quorate_api::inspect::v1::ChildrenRequest;
use quorate_node::flags::{self, CalledAs, Request};

use crate::client::Client;
use crate::client::contexts::{self, Contexts};
use crate::commands::keys::tree::children;
use crate::failure::Failure;
use crate::options::{Common, Format};
use crate::output::Printer;

const KEYS_MAX: u32 = 200;
/// The default timeout for completing a key. It is short because the user is waiting at a prompt.
const TIMEOUT: Duration = Duration::from_millis(700);

/// Options of `completion`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  source <(quorate completion bash)
  source <(quorate completion zsh)      after compinit
  quorate completion fish | source

Keys are completed one level at a time, from the cluster that the command line selects.")]
pub struct CompletionArgs {
    /// The shell to print the script for.
    #[arg(value_enum, value_name = "SHELL")]
    shell: Supported,
}

/// The shells for which a completion script can be generated.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum Supported {
    /// GNU Bash.
    Bash,
    /// Z shell.
    Zsh,
    /// fish.
    Fish,
}

const BASH: &str = r#"_quorate() {
  local line=${COMP_LINE:0:COMP_POINT} found
  # Bash replaces only what follows the last colon or equals sign of a word.
  local word=${line##* }
  COMPREPLY=()
  while IFS= read -r found; do
    COMPREPLY+=("${found#"${word%"$2"}"}")
  done < <(quorate __complete "$line" 2>/dev/null)
  if [[ ${COMPREPLY[0]-} == */ ]]; then compopt -o nospace 2>/dev/null || true; fi
}
complete -o default -F _quorate quorate
"#;

const ZSH: &str = r#"#compdef quorate
_quorate() {
  local -a found=(${(f)"$(quorate __complete "${words[1,CURRENT-1]} $PREFIX" 2>/dev/null)"})
  (( $#found )) || { _files; return }
  compadd -S '' -- ${(M)found:#*/}
  compadd -- ${found:#*/}
}
if [[ $funcstack[1] == _quorate ]]; then _quorate "$@"; else compdef _quorate quorate; fi
"#;

const FISH: &str = r#"function __quorate_complete
    quorate __complete (commandline --current-process --cut-at-cursor) 2>/dev/null |
        string match '*'
    or __fish_complete_path (commandline --current-token)
end
complete --command quorate --no-files --arguments '(__quorate_complete)'
"#;

pub fn run(args: &CompletionArgs, common: &Common) -> Result<(), Failure> {
    let script = match args.shell {
        Supported::Bash => BASH,
        Supported::Zsh => ZSH,
        Supported::Fish => FISH,
    };
    Printer::new(common, Format::Simple).raw(script.as_bytes())
}

/// Returns the completions of the last word of `line`, whose first word is the program name.
pub async fn complete(tree: &Command, line: &str) -> Vec<String> {
    let (before, word) = line.rsplit_once(' ').unwrap_or((line, ""));
    let words = shlex::split(before).unwrap_or_default();
    let mut cli = tree.clone();
    cli.build();
    let (command, argument) = place(&cli, words.get(1..).unwrap_or_default());
    let name = argument.and_then(|argument| Some(argument.get_value_names()?.first()?.as_str()));
    let mut found: Vec<String> = match (argument, name) {
        _ if word.starts_with('-') && command.get_name() == "node" => node_flags(),
        _ if word.starts_with('-') => command
            .get_arguments()
            .filter_map(|it| Some(format!("--{}", it.get_long()?)))
            .collect(),
        (None, _) => command
            .get_subcommands()
            .filter(|it| !it.is_hide_set())
            .map(|command| command.get_name().to_owned())
            .collect(),
        (_, Some("KEY" | "PREFIX" | "RANGE_END")) => {
            keys(tree, &words, word).await.unwrap_or_default()
        }
        (_, Some("SOURCE" | "DESTINATION")) if word.starts_with(':') => {
            let keys = keys(tree, &words, &word[1..]).await.unwrap_or_default();
            keys.iter().map(|key| format!(":{key}")).collect()
        }
        (Some(name), Some("NAME"))
            if name.is_positional() && words.iter().any(|it| it == "keyspace") =>
        {
            keyspaces(tree, &words).await.unwrap_or_default()
        }
        (_, Some("CONTEXT")) => Contexts::read()
            .unwrap_or_default()
            .contexts
            .into_keys()
            .collect(),
        (Some(argument), _) => argument
            .get_possible_values()
            .iter()
            .map(|it| it.get_name().to_owned())
            .collect(),
    };
    // Key names are untrusted and end up on a command line, so offer none with shell
    // metacharacters.
    let is_plain = |c: char| c.is_alphanumeric() || "/._-:@+,=".contains(c);
    found.retain(|candidate| candidate.starts_with(word) && candidate.chars().all(is_plain));
    found
}

/// Returns the flags in the help of `quorate node`, which has its own parser.
fn node_flags() -> Vec<String> {
    let args = ["--help".to_owned()];
    let asked = flags::parse(CalledAs::QuorateNode, &args, &BTreeMap::new());
    let Ok(Request::Print(help)) = asked else {
        return Vec::new();
    };
    let rows = help
        .lines()
        .filter_map(|line| line.strip_prefix("  --")?.split(' ').next());
    rows.map(|name| format!("--{name}")).collect()
}

/// Returns the subcommand that `words` select, and the argument that the next word would fill.
fn place<'a>(mut command: &'a Command, words: &[String]) -> (&'a Command, Option<&'a Arg>) {
    let mut option = None;
    let mut positionals = 0;
    for word in words {
        if option.take().is_some() {
            continue;
        }
        if word.starts_with('-') {
            let is_named = |arg: &&Arg| {
                arg.get_long()
                    .is_some_and(|long| *word == format!("--{long}"))
                    || arg
                        .get_short()
                        .is_some_and(|short| *word == format!("-{short}"))
            };
            option = command
                .get_arguments()
                .find(is_named)
                .filter(|argument| argument.get_action().takes_values());
        } else if let Some(inner) = command.find_subcommand(word) {
            command = inner;
        } else {
            positionals += 1;
        }
    }
    let argument = option.or_else(|| command.get_positionals().nth(positionals));
    (command, argument)
}

/// Returns a client of the cluster that the typed options select.
fn client(tree: &Command, words: &[String]) -> Option<Client> {
    let matches = tree
        .clone()
        .ignore_errors(true)
        .try_get_matches_from(words)
        .ok()?;
    let mut common = contexts::resolve(Common::from_arg_matches(&matches).ok()?, &matches).ok()?;
    common.timeout = common.timeout.or(Some(TIMEOUT));
    Client::new(&common).ok()
}

async fn keyspaces(tree: &Command, words: &[String]) -> Option<Vec<String>> {
    let listed = crate::commands::keyspace::list(&client(tree, words)?, "")
        .await
        .ok()?;
    Some(listed.keyspaces.into_iter().map(|it| it.name).collect())
}

async fn keys(tree: &Command, words: &[String], word: &str) -> Option<Vec<String>> {
    let request = ChildrenRequest {
        prefix: word.to_owned().into(),
        limit: KEYS_MAX,
        ..ChildrenRequest::default()
    };
    let router = client(tree, words)?.router().await.ok()?;
    let mut names = BTreeSet::new();
    for (_, partition) in router.partitions() {
        let page = children(&Client::of(partition), request.clone())
            .await
            .ok()?;
        let keys = page.children.into_iter().map(|child| child.key);
        names.extend(keys.flat_map(|key| String::from_utf8(key.into())));
        if !page.next.is_empty() {
            // More keys match than were listed. Add the typed word as a candidate, so that the
            // shell does not insert a longer prefix that only the listed keys share.
            names.insert(word.to_owned());
        }
    }
    Some(Vec::from_iter(names))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn shell_completion_offers_the_flags_of_the_node_subcommand() {
        let tree = Command::new("quorate").subcommand(Command::new("node"));
        assert_eq!(
            complete(&tree, "quorate node --conf").await,
            ["--config-file"]
        );
    }
}
