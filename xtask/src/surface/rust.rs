//! Collects the Rust API of `quorate-node` and `quorate-api` from rustdoc's JSON output.
//!
//! Unlike `cargo-semver-checks`, it follows re-exports into our other crates and compares types. A
//! type that has no public path, such as the result of a method, contributes its methods and fields
//! under its bare name. Generated code is skipped, because the proto files cover it.

use super::Entries;
use anyhow::{Context, Result, ensure};
use quorate_support::shell;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

const PUBLIC: [&str; 2] = ["quorate_api", "quorate_node"];
/// The crates that the public API can re-export from, and `workspace-hack`, with their paths.
const CRATES: [(&str, &str); 8] = [
    ("api", "quorate-api"),
    ("node", "quorate-node"),
    ("node/backup", "quorate-backup"),
    ("node/base", "quorate-base"),
    ("node/storage", "quorate-storage"),
    ("node/kv", "quorate-kv"),
    ("node/member", "quorate-member"),
    ("xtask/workspace-hack", "workspace-hack"),
];
/// Traits that are not recorded: they follow from other traits, or vary by compiler version.
const IGNORED_TRAITS: [&str; 6] = [
    "Freeze",
    "RefUnwindSafe",
    "StructuralPartialEq",
    "Unpin",
    "UnsafeUnpin",
    "UnwindSafe",
];
/// The prefix of the API list entry for a struct or enum that cannot gain fields or variants.
pub const EXHAUSTIVE: &str = "exhaustive";
/// A wrapper that enables rustdoc's unstable JSON output without rebuilding the dependencies.
const RUSTDOC: &str = "#!/bin/sh\nRUSTC_BOOTSTRAP=1 exec rustdoc \"$@\"\n";

/// Identifies a rustdoc item by its crate name and its ID within that crate.
type Key<'a> = (&'a str, String);

pub fn entries(tree: &Path, target: &Path) -> Result<Entries> {
    let docs = document(tree, target)?;
    let mut walk = Walk {
        docs: &docs,
        by_path: BTreeMap::new(),
        named: BTreeSet::new(),
        mentioned: VecDeque::new(),
        entries: Entries::new(),
    };
    for (name, doc) in &docs {
        let paths = doc["paths"].as_object().into_iter().flatten();
        let own = paths.filter(|(_, path)| path["crate_id"] == 0);
        walk.by_path
            .extend(own.map(|(id, path)| (path_key(path), (name.as_str(), id.clone()))));
    }
    for name in PUBLIC {
        walk.visit(&(name, docs[name]["root"].to_string()), name, true);
    }
    while let Some(key) = walk.mentioned.pop_front() {
        if !walk.named.contains(&key) {
            let name = walk.item(&key)["name"].as_str().unwrap_or_default();
            walk.visit(&key, &format!("(unnamed) {name}"), false);
        }
    }
    Ok(walk.entries)
}

fn document(tree: &Path, target: &Path) -> Result<BTreeMap<String, Value>> {
    std::fs::create_dir_all(target)?;
    let rustdoc = target.join("rustdoc-json");
    std::fs::write(&rustdoc, RUSTDOC)?;
    std::fs::set_permissions(&rustdoc, PermissionsExt::from_mode(0o755))?;
    let existing = CRATES
        .into_iter()
        .filter(|(path, _)| tree.join(path).join("Cargo.toml").exists());
    let packages: Vec<&str> = existing.map(|(_, package)| package).collect();
    let status = shell::command("cargo")
        .current_dir(tree)
        .args(["doc", "--no-deps", "--locked", "--quiet"])
        .args(
            packages
                .iter()
                .map(|package| format!("--package={package}")),
        )
        .env("CARGO_TARGET_DIR", target)
        .env("RUSTDOC", &rustdoc)
        .env(
            "RUSTDOCFLAGS",
            "-Zunstable-options --output-format=json --cap-lints=allow",
        )
        .status()
        .context("cannot start cargo")?;
    ensure!(status.success(), "rustdoc failed");
    let read = |package: &&str| {
        let name = package.replace('-', "_");
        let text = shell::read(&target.join(format!("doc/{name}.json")))?;
        Ok((name, serde_json::from_str(&text)?))
    };
    packages.iter().map(read).collect()
}

fn path_key(path: &Value) -> String {
    format!("{} {}", path["kind"], path["path"])
}

/// Returns the only key of an object with its value, which is how rustdoc writes an enum.
fn variant(value: &Value) -> (&str, &Value) {
    let first = value.as_object().and_then(|map| map.iter().next());
    first.map_or(
        (value.as_str().unwrap_or("()"), &Value::Null),
        |(name, inner)| (name, inner),
    )
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

struct Walk<'a> {
    docs: &'a BTreeMap<String, Value>,
    by_path: BTreeMap<String, Key<'a>>,
    /// The items that have been visited.
    named: BTreeSet<Key<'a>>,
    /// The types that signatures mention.
    mentioned: VecDeque<Key<'a>>,
    entries: Entries,
}

impl<'a> Walk<'a> {
    fn item(&self, (name, id): &Key<'a>) -> &'a Value {
        &self.docs[*name]["index"][id]
    }

    /// Resolves a rustdoc ID from the crate `name`. Returns `None` for a third-party item.
    fn resolve(&self, name: &'a str, id: &Value) -> Option<Key<'a>> {
        let key = (name, id.to_string());
        if self.item(&key)["crate_id"] == 0 {
            return Some(key);
        }
        self.by_path
            .get(&path_key(&self.docs[name]["paths"][&key.1]))
            .cloned()
    }

    fn add(&mut self, path: &str, what: &str) {
        self.entries.insert(format!("rust {path}: {what}"));
    }

    fn visit_all(&mut self, name: &'a str, ids: &'a Value, parent: &str, is_named: bool) {
        for key in Vec::from_iter(list(ids).filter_map(|id| self.resolve(name, id))) {
            let own = self.item(&key)["name"].as_str();
            let path = own.map_or_else(|| parent.to_owned(), |own| format!("{parent}::{own}"));
            self.visit(&key, &path, is_named);
        }
    }

    fn visit(&mut self, key: &Key<'a>, path: &str, is_named: bool) {
        let name = key.0;
        let item = self.item(key);
        let (kind, inner) = variant(&item["inner"]);
        self.named.insert(key.clone());
        let is_generated = item["span"]["filename"]
            .as_str()
            .is_some_and(|file| file.contains("/gen/"));
        match kind {
            "module" if !is_generated => self.visit_all(name, &inner["items"], path, is_named),
            "use" => {
                let own = inner["name"].as_str().unwrap_or_default();
                let path = if inner["is_glob"] == true {
                    path.to_owned()
                } else {
                    format!("{path}::{own}")
                };
                match self.resolve(name, &inner["id"]) {
                    Some(target) => self.visit(&target, &path, is_named),
                    None => self.add(&path, "re-export"),
                }
            }
            _ if is_generated && is_named => self.add(path, kind),
            _ if is_generated => {}
            "struct" | "enum" | "variant" | "trait" => {
                if is_named && let Some(members) = self.closed_members(name, item) {
                    let label = if kind == "variant" {
                        "exactly"
                    } else {
                        EXHAUSTIVE
                    };
                    self.add(path, &format!("{label} {{{members}}}"));
                }
                self.visit_type(name, kind, inner, path, is_named)
            }
            "function" => {
                let signature = self.function(name, inner);
                self.add(path, &signature);
            }
            "struct_field" | "constant" | "assoc_const" | "static" | "type_alias" => {
                let rendered = self.render(
                    name,
                    if kind == "struct_field" {
                        inner
                    } else {
                        &inner["type"]
                    },
                );
                self.add(path, &rendered);
            }
            _ => self.add(path, kind),
        }
    }

    /// Lists the variants or fields of a type that callers can match or construct exhaustively.
    /// Adding one breaks those callers, so it must change the type's entry in the API list.
    fn closed_members(&self, name: &'a str, item: &Value) -> Option<String> {
        let (kind, inner) = variant(&item["inner"]);
        let (_, shape) = variant(&inner["kind"]);
        let ids = match kind {
            "enum" => &inner["variants"],
            _ if shape.is_array() => shape,
            _ => &shape["fields"],
        };
        let is_open = kind == "trait"
            || list(&item["attrs"]).any(|attribute| attribute == "non_exhaustive")
            || shape["has_stripped_fields"] == true
            || list(ids).any(Value::is_null);
        let names = list(ids).filter_map(|id| self.item(&(name, id.to_string()))["name"].as_str());
        (!is_open).then(|| Vec::from_iter(BTreeSet::from_iter(names)).join(", "))
    }

    fn visit_type(
        &mut self,
        name: &'a str,
        kind: &str,
        inner: &'a Value,
        path: &str,
        is_named: bool,
    ) {
        let (_, shape) = variant(&inner["kind"]);
        self.visit_all(
            name,
            if shape.is_array() {
                shape
            } else {
                &shape["fields"]
            },
            path,
            is_named,
        );
        self.visit_all(name, &inner["items"], path, is_named);
        // Skip an enum that has no public path, because callers cannot name its variants.
        if is_named {
            self.add(path, kind);
            self.visit_all(name, &inner["variants"], path, is_named);
        }
        for id in list(&inner["impls"]) {
            let block = &self.item(&(name, id.to_string()))["inner"]["impl"];
            if block["trait"].is_null() {
                self.visit_all(name, &block["items"], path, is_named);
            } else if is_named && block["blanket_impl"].is_null() && block["is_negative"] == false {
                let is_ours = self.resolve(name, &block["trait"]["id"]).is_some();
                let is_for_it = block["for"]["resolved_path"]["path"]
                    .as_str()
                    .is_some_and(|name| path.ends_with(name.rsplit("::").next().unwrap_or(name)));
                let queued = self.mentioned.len();
                let rendered = self.render(name, &block["trait"]);
                // Skip trait impls that mention a private type, because callers cannot use them.
                let is_private = self.mentioned.len() > queued;
                self.mentioned.truncate(queued);
                if is_for_it
                    && !is_ours
                    && !is_private
                    && !IGNORED_TRAITS.contains(&rendered.as_str())
                {
                    self.add(path, &format!("impl {rendered}"));
                }
            }
        }
    }

    fn function(&mut self, name: &'a str, function: &Value) -> String {
        let inputs = Vec::from_iter(
            list(&function["sig"]["inputs"]).map(|input| self.render(name, &input[1])),
        );
        let prefix = if function["header"]["is_async"] == true {
            "async "
        } else {
            ""
        };
        let output = self.render(name, &function["sig"]["output"]);
        format!("{prefix}fn({}) -> {output}", inputs.join(", "))
    }

    fn render_all(&mut self, name: &'a str, values: &Value, separator: &str) -> String {
        let all = list(values).map(|value| self.render(name, value));
        Vec::from_iter(all.filter(|it| !it.is_empty())).join(separator)
    }

    /// Writes a type, a path or a bound without module names and lifetimes.
    fn render(&mut self, name: &'a str, value: &Value) -> String {
        if let Some(path) = value["path"].as_str() {
            self.mentioned.extend(self.resolve(name, &value["id"]));
            let arguments = if value["args"].is_null() {
                String::new()
            } else {
                self.render(name, &value["args"])
            };
            return format!("{}{arguments}", path.rsplit("::").next().unwrap_or(path));
        }
        if !value["trait"].is_null() {
            return self.render(name, &value["trait"]);
        }
        match variant(value) {
            ("generic" | "primitive", Value::String(text)) => text.clone(),
            ("resolved_path" | "type" | "trait_bound", inner) => self.render(name, inner),
            ("borrowed_ref", inner) => {
                let mutable = if inner["is_mutable"] == true {
                    "mut "
                } else {
                    ""
                };
                format!("&{mutable}{}", self.render(name, &inner["type"]))
            }
            ("tuple", inner) => format!("({})", self.render_all(name, inner, ", ")),
            ("slice", inner) => format!("[{}]", self.render(name, inner)),
            ("array", inner) => format!(
                "[{}; {}]",
                self.render(name, &inner["type"]),
                inner["len"].as_str().unwrap_or_default()
            ),
            ("impl_trait", inner) => format!("impl {}", self.render_all(name, inner, " + ")),
            ("dyn_trait", inner) => {
                format!("dyn {}", self.render_all(name, &inner["traits"], " + "))
            }
            ("angle_bracketed", inner) => {
                let mut all = vec![self.render_all(name, &inner["args"], ", ")];
                let bound = list(&inner["constraints"])
                    .map(|constraint| &constraint["binding"]["equality"]);
                all.extend(bound.map(|it| self.render(name, it)));
                all.retain(|it| !it.is_empty());
                if all.is_empty() {
                    String::new()
                } else {
                    format!("<{}>", all.join(", "))
                }
            }
            ("parenthesized", inner) => {
                let inputs = self.render_all(name, &inner["inputs"], ", ");
                format!("({inputs}) -> {}", self.render(name, &inner["output"]))
            }
            ("function_pointer", inner) => self.function(name, inner),
            ("qualified_path", inner) => inner["name"].as_str().unwrap_or_default().to_owned(),
            ("lifetime" | "outlives" | "use", _) => String::new(),
            (other, _) => other.to_owned(),
        }
    }
}
