//! Looks up the remedy for a condition in `advice.yaml`.
//!
//! The same table produces the entries of `docs/troubleshooting.md`, so that the plugin and the
//! manual cannot disagree.

use std::sync::LazyLock;

use serde::{Deserialize, Serialize};

/// How much attention a condition's reason needs. The most urgent kind comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub enum Kind {
    /// The user has to act.
    Problem,
    /// The operator is waiting for an external event. The user must act only if this lasts.
    Pending,
    /// The operator is making progress, and the user need not act.
    Progress,
    /// The state is intentional, because the spec requests it.
    Requested,
    Healthy,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Remedy {
    /// A phrase that the condition's message must contain.
    when: Option<String>,
    text: String,
    #[serde(default)]
    commands: Vec<String>,
}

impl Remedy {
    /// Returns the remedy's text and indented commands, with their placeholders not yet filled in.
    pub fn template(&self) -> String {
        let commands = self.commands.iter().map(|it| format!("\n  {it}"));
        self.text.clone() + &String::from_iter(commands)
    }
}

#[derive(Debug, Deserialize)]
struct Entry {
    reasons: Vec<String>,
    kind: Kind,
    #[cfg(test)]
    meaning: String,
    #[serde(default)]
    remedies: Vec<Remedy>,
}

#[derive(Debug, Deserialize)]
struct Section {
    #[cfg(test)]
    title: String,
    entries: Vec<Entry>,
}

static TABLE: LazyLock<Vec<Section>> = LazyLock::new(|| {
    serde_saphyr::from_str(include_str!("advice.yaml")).expect("the tests parse the table")
});

fn entries() -> impl Iterator<Item = &'static Entry> {
    TABLE.iter().flat_map(|section| &section.entries)
}

/// Returns the kind of a reason and the template of its remedy, or `None` for a healthy state.
pub fn of(reason: &str, message: &str) -> Option<(Kind, String)> {
    let Some(entry) = entries().find(|entry| entry.reasons.iter().any(|it| it == reason)) else {
        let text = "This plugin is older than the operator. Upgrade it, or look the reason up in \
                    the operator's docs/troubleshooting.md.";
        return Some((Kind::Problem, text.to_owned()));
    };
    let applies = |remedy: &&Remedy| remedy.when.as_ref().is_none_or(|it| message.contains(it));
    Some((entry.kind, entry.remedies.iter().find(applies)?.template()))
}

#[cfg(test)]
pub(super) mod tests {
    use std::fmt::Write as _;

    use quorate_support::shell;

    use super::*;

    const MARKER: &str =
        "<!-- The rest is generated from cli/commands/src/kubectl/advice.yaml. -->\n";

    /// Returns each condition reason in the remedy table, paired with each of its message phrases.
    pub fn cases() -> Vec<(&'static str, &'static str)> {
        let mut cases = Vec::new();
        for entry in entries() {
            for remedy in &entry.remedies {
                let phrase = remedy.when.as_deref().unwrap_or_default();
                cases.extend(entry.reasons.iter().map(|it| (it.as_str(), phrase)));
            }
        }
        cases
    }

    fn for_the_manual(template: &str) -> String {
        let text = template
            .replace("{name}", "demo")
            .replace("{pod}", "demo-1");
        text.replace(" {-n}", "")
    }

    fn markdown(entry: &Entry) -> String {
        let mut text = format!("\n### {}\n\n{}\n", entry.reasons.join(", "), entry.meaning);
        for remedy in &entry.remedies {
            let label = match (&remedy.when, entry.remedies.len()) {
                (Some(phrase), _) => format!("If the message contains \"{phrase}\""),
                (None, 1) => "What to do".to_owned(),
                (None, _) => "Otherwise".to_owned(),
            };
            writeln!(text, "\n**{label}:** {}", remedy.text).unwrap();
            if !remedy.commands.is_empty() {
                writeln!(text, "\n```sh\n{}\n```", remedy.commands.join("\n")).unwrap();
            }
        }
        for_the_manual(&text)
    }

    #[test]
    fn troubleshooting_page_matches_the_remedy_table() {
        let path = shell::root().join("docs/troubleshooting.md");
        let page = shell::read(&path).unwrap();
        let mut rendered = page.split_once(MARKER).unwrap().0.to_owned() + MARKER;
        for section in TABLE.iter() {
            writeln!(rendered, "\n## {}", section.title).unwrap();
            rendered.extend(section.entries.iter().map(markdown));
        }
        if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
            std::fs::write(&path, &rendered).unwrap();
        }
        assert!(
            shell::read(&path).unwrap() == rendered,
            "docs/troubleshooting.md is out of date: run this test with UPDATE_GOLDENFILES=1"
        );
    }

    #[test]
    fn every_unhealthy_reason_has_a_default_remedy() {
        for entry in entries() {
            let has_default = entry.remedies.last().is_some_and(|it| it.when.is_none());
            assert_eq!(has_default, entry.kind != Kind::Healthy, "{entry:?}");
        }
    }

    #[test]
    fn troubleshooting_advice_matches_only_messages_that_the_operator_emits() {
        // Search the backup crate too, because the operator quotes its restore errors.
        let files =
            ["operator/src", "node/backup/src"].map(|dir| shell::files(dir, ".rs").unwrap());
        let files = files.concat();
        let shipped = files
            .iter()
            .filter(|path| !path.iter().any(|dir| dir == "tests"));
        let source = String::from_iter(shipped.map(|path| shell::read(path).unwrap()));
        let words = source.split_whitespace().filter(|word| *word != "\\");
        let full = std::io::Error::from_raw_os_error(28).to_string();
        let source = Vec::from_iter(words).join(" ") + &full;
        for (reason, phrase) in cases() {
            assert!(source.contains(phrase), "{reason}: {phrase}");
        }
    }

    #[test]
    fn remedy_for_a_condition_depends_on_its_message() {
        let remedy = |reason, message| of(reason, message).unwrap().1;
        let switch = remedy("CertificatesRefused", "Set spec.hibernate to true, and");
        assert!(switch.contains("quorate hibernate") && !switch.contains("ca.crt"));
        let none = remedy("AdoptionRequired", "no volume of the cluster was found");
        assert!(!none.contains("two commands"), "{none}");
        let memory = remedy("QuorumLost", "Raise spec.resources.limits.memory.");
        assert!(!memory.contains("recover-quorum"), "{memory}");
    }
}
