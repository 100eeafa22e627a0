//! Collects the commands, arguments, flags and environment variables from a binary's help.

use super::Entries;
use anyhow::Result;
use quorate_support::shell;
use std::path::Path;

pub fn entries(program: &Path) -> Result<Entries> {
    let mut entries = Entries::new();
    visit(program, &["quorate"], &Entries::new(), &mut entries)?;
    let plugin = shell::target().join("surface/kubectl-quorate");
    std::fs::create_dir_all(shell::target().join("surface"))?;
    let _ = std::fs::remove_file(&plugin);
    std::os::unix::fs::symlink(program, &plugin)?;
    if help(&plugin, &[])?.contains("kubectl quorate") {
        visit(&plugin, &["kubectl-quorate"], &Entries::new(), &mut entries)?;
    }
    Ok(entries)
}

fn help(program: &Path, words: &[&str]) -> Result<String> {
    shell::output(&program.to_string_lossy(), &[words, &["--help"]].concat())
}

/// Records a command and those below it. Options of a parent command are recorded only there.
fn visit(program: &Path, words: &[&str], inherited: &Entries, entries: &mut Entries) -> Result<()> {
    let name = words.join(" ");
    entries.insert(format!("command {name}"));
    // Skip `quorate node`, whose flags are collected from its flag table instead.
    if words == ["quorate", "node"] {
        return Ok(());
    }
    let text = help(program, &words[1..])?;
    let (commands, options) = parse(&text);
    let own = options.difference(inherited);
    entries.extend(own.map(|option| format!("command {name} {option}")));
    // Record that the command accepts all global options, so that losing one is detected.
    if inherited.iter().all(|option| {
        options.contains(option) || option.starts_with("-V") || option.starts_with("--version")
    }) {
        entries.insert(format!("command {name} with the global options"));
    }
    let global: Entries = options
        .iter()
        .filter(|it| it.starts_with('-'))
        .cloned()
        .collect();
    let inherited = if words.len() == 1 { &global } else { inherited };
    for command in commands {
        visit(program, &[words, &[command]].concat(), inherited, entries)?;
    }
    Ok(())
}

/// Returns the subcommands that are listed between the usage line and the first option, under any
/// heading.
pub fn subcommands(help: &str) -> Vec<&str> {
    let is_option = |line: &str| line.starts_with("  -") || line.starts_with("      --");
    let lines = help.lines().skip_while(|line| !line.starts_with("Usage:"));
    let lines = lines.take_while(|line| !is_option(line));
    let names = lines.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    let is_name = |name: &&str| {
        !matches!(*name, "" | "help")
            && name
                .chars()
                .all(|letter| letter.is_ascii_lowercase() || letter == '-')
    };
    names.filter(is_name).collect()
}

/// Returns the subcommands and the options in clap's long help.
fn parse(help: &str) -> (Vec<&str>, Entries) {
    let mut options = Entries::new();
    let mut section = "";
    let mut subject = String::new();
    let mut positionals = 0;
    for line in help.lines() {
        let text = line.trim_start();
        let first = text.split([' ', ',']).next().unwrap_or_default();
        match (line.len() - text.len(), section) {
            _ if text.is_empty() => {}
            (0, _) => (section, subject) = (line, String::new()),
            (2, "Arguments:") => {
                positionals += 1;
                subject = format!("argument-{positionals}");
                options.insert(subject.clone());
                options.extend(
                    first
                        .starts_with('[')
                        .then(|| format!("{subject} optional")),
                );
            }
            (2 | 6, _)
                if section.ends_with(':') && section != "Examples:" && text.starts_with('-') =>
            {
                let spec = text.split("  ").next().unwrap_or_default();
                // `--flag[=<VALUE>]` can be given without a value.
                let kind = if spec.contains(" <") || spec.contains(" [<") {
                    "value"
                } else {
                    "switch"
                };
                for flag in spec
                    .split([' ', ',', '['])
                    .filter(|word| word.starts_with('-'))
                {
                    subject = flag.trim_end_matches('.').to_owned();
                    options.insert(format!("{subject} {kind}"));
                }
            }
            _ => {}
        }
        if !subject.is_empty() {
            options.extend(details(text).map(|detail| format!("{subject} {detail}")));
        }
    }
    options.retain(|option| !option.starts_with("-h ") && !option.starts_with("--help"));
    (subcommands(help), options)
}

/// Returns the variable, aliases and allowed values that a line of help gives for an option.
fn details(text: &str) -> impl Iterator<Item = String> {
    let labels = [
        ("[env: ", "variable"),
        ("[alias: ", "alias"),
        ("[aliases: ", "alias"),
        ("[possible values: ", "accepts"),
    ];
    let bracketed = labels.into_iter().flat_map(move |(label, kind)| {
        let list = text
            .split_once(label)
            .and_then(|(_, rest)| rest.split([']', '=']).next());
        list.into_iter()
            .flat_map(|it| it.split(", "))
            .map(move |value| format!("{kind} {value}"))
    });
    let listed = text
        .strip_prefix("- ")
        .and_then(|rest| rest.split(':').next());
    bracketed.chain(
        listed
            .filter(|it| !it.contains(' '))
            .map(|value| format!("accepts {value}")),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cli_help_is_parsed_into_commands_arguments_and_typed_flags() {
        let help = "Usage: x\n\nKeys:\n  get  Read\n       more\n\nOther:\n  move-leader Move\n  \
                    help  Help\n\nArguments:\n  [KEY]\n\n\
                    Options:\n  -o, --output <FORMAT>\n          - json: JSON\n          [env: OUT]\n      \
                    --prefix\n          Like --from-key\n\nExamples:\n  --not-a-flag\n";
        let (commands, options) = parse(help);
        assert_eq!(commands, ["get", "move-leader"]);
        let expected = [
            "--output accepts json",
            "--output value",
            "--output variable OUT",
            "--prefix switch",
            "-o value",
            "argument-1",
            "argument-1 optional",
        ];
        assert_eq!(Vec::from_iter(options), expected);
    }
}
