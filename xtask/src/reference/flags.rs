//! Generates `docs/reference/flags.md` from the flag table of `quorate node`.

use super::{code, row, table};
use crate::literals;
use anyhow::{Context, Result, bail, ensure};
use quorate_support::shell;

const SOURCE: &str = "node/src/flags/table.rs";

const INTRODUCTION: &str = "\
# Node flags

`quorate node` runs one member and accepts etcd's flags. You can also set a flag through an
environment variable: `--data-dir` is `ETCD_DATA_DIR`. With `--config-file`, the member reads its
flags from that file and ignores all other flags and variables, which it names in a warning.

[Configure the members](../deploy.md#configure-the-members) shows a complete configuration, and
[Differences from etcd](etcd-differences.md) lists the settings that behave differently.

## Supported flags

";

const IGNORED: &str = "
## Flags without effect

A member accepts these flags, so that an existing etcd configuration keeps working.

";

const REJECTED: &str = "
## Unsupported flags

A member does not start if one of these flags differs from its default.

";

pub fn page() -> Result<String> {
    render(&shell::read(&shell::root().join(SOURCE))?)
}

fn render(source: &str) -> Result<String> {
    let mut supported = String::new();
    let mut ignored = String::new();
    let mut rejected = String::new();
    for call in literals::calls(source, "flag").context(SOURCE)? {
        let [name, default, help] = &call.strings[..] else {
            bail!("{SOURCE}: a flag needs a name, a default and a help text");
        };
        let name = code(&format!("--{name}"));
        let default = code(default);
        let [kind, mark] = &call.names[..] else {
            bail!("{SOURCE}: {name} needs a kind and a mark");
        };
        let kind = kind.to_lowercase();
        match mark.as_str() {
            "Served" => supported.push_str(&row(&[&name, &kind, &default, help])),
            "Accepted" => ignored.push_str(&row(&[&name, help])),
            "NotServed" | "Removed" => rejected.push_str(&row(&[&name, &default])),
            _ => bail!("{SOURCE}: {name} has the unknown mark {mark}"),
        }
    }
    ensure!(!supported.is_empty(), "cannot find the flags in {SOURCE}");
    let parts = [
        INTRODUCTION,
        &table(&["Flag", "Type", "Default", "Description"]),
        &supported,
        IGNORED,
        &table(&["Flag", "Note"]),
        &ignored,
        REJECTED,
        &table(&["Flag", "Default"]),
        &rejected,
    ];
    Ok(parts.concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flag_reference_groups_flags_into_three_tables() {
        let source = r#"flag("a", "1", Number, Served,
            "Two \
             lines"), flag("b", "", Text, Accepted, ""), flag("c", "off", Text, Removed, ""),"#;
        let page = render(source).unwrap();
        let rows = Vec::from_iter(page.lines().filter(|line| line.starts_with("| `")));
        let expected = [
            "| `--a` | number | `1` | Two lines |",
            "| `--b` |  |",
            "| `--c` | `off` |",
        ];
        assert_eq!(rows, expected);
        assert!(render(&source.replace("Removed", "Other")).is_err());
    }
}
