//! Modules of the node that use each other in a circle, told by the paths in their text.
//!
//! Whoever changes one module of a circle has to know them all. Between folders there is none;
//! within a folder a few files may know each other.

use super::Finding;
use anyhow::Result;
use quorate_support::shell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

const ROOT: &str = "node/src";

/// Files of one folder that may use each other in a circle.
const FILES_MAX: usize = 3;

/// Folders with a larger circle, how large it may be, and why there is one. The number only falls.
const LARGER: &[(&str, usize, &str)] = &[
    ("flags", 5, "a flag, its value and its help are one table"),
    ("server", 9, "one connection, from its bytes to its answers"),
    (
        "storage/revision_log",
        13,
        "all parts work on one log, which owns them",
    ),
    ("transport", 5, "either end of a connection asks the other"),
];

/// A module by its path below the crate; the crate itself is the empty one.
type Module = Vec<String>;

/// What each module uses. A folder's `mod.rs` stands for the folder.
type Uses = BTreeMap<Module, BTreeSet<Module>>;

/// No circle between a folder and its neighbours.
pub fn folders_have_none() -> Result<Vec<Finding>> {
    let uses = uses()?;
    let folders: BTreeSet<&[String]> = uses
        .keys()
        .filter_map(|module| Some(module.split_last()?.1))
        .collect();
    let mut found = Vec::new();
    for parent in &folders {
        // Whatever lies below a neighbour counts as the neighbour.
        let child = |module: &Module| {
            let below = module.starts_with(parent) && module.len() > parent.len();
            below.then(|| module[..=parent.len()].to_vec())
        };
        let mut between = Uses::new();
        for (from, to) in &uses {
            let Some(from) = child(from) else { continue };
            let others = to.iter().filter_map(child).filter(|to| *to != from);
            between.entry(from.clone()).or_default().extend(others);
        }
        for circle in circles(&between) {
            if circle.iter().any(|module| folders.contains(&module[..])) {
                found.push(format!(
                    "{ROOT}: {} use each other: move what both need below them",
                    names(&circle)
                ));
            }
        }
    }
    Ok(found)
}

/// No large circle between the files of one folder.
pub fn files_have_small_ones() -> Result<Vec<Finding>> {
    let uses = uses()?;
    let mut found = Vec::new();
    for circle in circles(&uses) {
        let mut common = circle[0].clone();
        while !circle.iter().all(|module| module.starts_with(&common)) {
            common.pop();
        }
        let folder = common.join("/");
        let larger = LARGER.iter().find(|(name, ..)| *name == folder);
        let files_max = larger.map_or(FILES_MAX, |(_, files_max, _)| *files_max);
        if circle.len() > files_max {
            found.push(format!(
                "{ROOT}/{folder}: {} files use each other, and {files_max} may: {}; move what they \
                 share into a file that uses none of them",
                circle.len(),
                names(&circle)
            ));
        }
    }
    Ok(found)
}

fn names(circle: &[Module]) -> String {
    let names: Vec<String> = circle.iter().map(|module| module.join("::")).collect();
    names.join(", ")
}

/// Groups of modules that reach each other.
fn circles(uses: &Uses) -> Vec<Vec<Module>> {
    let reached: BTreeMap<&Module, BTreeSet<&Module>> =
        uses.keys().map(|from| (from, reach(uses, from))).collect();
    let mut circles: Vec<Vec<Module>> = Vec::new();
    for (from, to) in &reached {
        let back = |to: &&&Module| reached.get(**to).is_some_and(|to| to.contains(from));
        let circle: Vec<Module> = to.iter().filter(back).map(|to| (*to).clone()).collect();
        if circle.len() > 1 && !circles.contains(&circle) {
            circles.push(circle);
        }
    }
    circles
}

/// All that a module uses, directly or not.
fn reach<'u>(uses: &'u Uses, from: &'u Module) -> BTreeSet<&'u Module> {
    let (mut reached, mut next) = (BTreeSet::new(), vec![from]);
    while let Some(module) = next.pop() {
        let used = uses.get(module).into_iter().flatten();
        next.extend(used.filter(|used| reached.insert(*used)));
    }
    reached
}

fn uses() -> Result<Uses> {
    let root = shell::root().join(ROOT);
    let mut texts = BTreeMap::new();
    for path in shell::files(ROOT, ".rs")? {
        if !super::deps::is_test_file(&path) {
            let module = module_at(path.strip_prefix(&root)?);
            texts.insert(module, production(&shell::read(&path)?));
        }
    }
    let uses = texts.iter().map(|(module, text)| {
        let paths = paths(text).into_iter();
        let used = paths.filter_map(|path| resolve(&texts, module, &path));
        (module.clone(), used.filter(|used| used != module).collect())
    });
    Ok(uses.collect())
}

fn module_at(path: &Path) -> Module {
    let path = path.with_extension("");
    let parts = path.iter().map(|part| part.to_string_lossy().into_owned());
    parts
        .filter(|part| part != "mod" && part != "lib")
        .collect()
}

/// The text without comments and without the tests at its end.
fn production(text: &str) -> String {
    let code = text.split("#[cfg(test)]\nmod tests {").next();
    let lines = code.unwrap_or_default().lines();
    let lines = lines.map(|line| line.split("//").next().unwrap_or_default());
    lines.collect::<Vec<_>>().join("\n")
}

/// Every path that may lead to another module.
fn paths(text: &str) -> Vec<Vec<&str>> {
    let mut found = Vec::new();
    for (at, _) in text.match_indices("::") {
        let before = &text[..at];
        let start = before
            .rfind(|c: char| !is_of_a_name(c))
            .map_or(0, |at| at + 1);
        let is_first = !before[..start].ends_with("::");
        let is_use = before[..start].ends_with("use ");
        if is_first && (is_use || ["crate", "super"].contains(&&before[start..])) {
            read_paths(&text[start..], Vec::new(), &mut found);
        }
    }
    found
}

const fn is_of_a_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

/// Reads one path, or all of a tree in braces; returns what follows.
fn read_paths<'t>(
    mut text: &'t str,
    mut path: Vec<&'t str>,
    found: &mut Vec<Vec<&'t str>>,
) -> &'t str {
    loop {
        text = text.trim_start();
        if let Some(mut inner) = text.strip_prefix('{') {
            while !inner.trim_start().starts_with('}') && !inner.is_empty() {
                inner = read_paths(inner, path.clone(), found);
                inner = inner.trim_start_matches(|c| c != ',' && c != '}');
                inner = inner.strip_prefix(',').unwrap_or(inner);
            }
            return inner.trim_start().strip_prefix('}').unwrap_or_default();
        }
        let end = text.find(|c| !is_of_a_name(c)).unwrap_or(text.len());
        path.push(&text[..end]);
        text = &text[end..];
        match text.strip_prefix("::") {
            Some(rest) => text = rest,
            None => {
                found.push(path);
                return text;
            }
        }
    }
}

/// The module that a path in `from` leads to, if it is one of ours.
fn resolve(modules: &BTreeMap<Module, String>, from: &Module, path: &[&str]) -> Option<Module> {
    let ups = path.iter().take_while(|part| **part == "super").count();
    let (mut whole, rest) = match *path.first()? {
        "crate" => (Module::new(), &path[1..]),
        "super" => (from[..from.len().checked_sub(ups)?].to_vec(), &path[ups..]),
        _ => (from.clone(), path),
    };
    let base = whole.len();
    whole.extend(rest.iter().map(|part| (*part).to_owned()));
    while whole.len() > base && !modules.contains_key(&whole) {
        whole.pop();
    }
    let is_named = whole.len() > base || ["crate", "super"].contains(&path[0]);
    (is_named && modules.contains_key(&whole)).then_some(whole)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_found_in_trees_and_in_code() {
        let text = "use crate::{a::{B, c::D}, e};\nfn f() { super::g::h(); std::io::x() }";
        let expected = [
            vec!["crate", "a", "B"],
            vec!["crate", "a", "c", "D"],
            vec!["crate", "e"],
            vec!["super", "g", "h"],
        ];
        assert_eq!(paths(text), expected);
    }

    #[test]
    fn whoever_uses_each_other_is_a_circle_and_whoever_is_only_used_is_not() {
        let module = |name: &str| vec![name.to_owned()];
        let uses = [("a", "b"), ("b", "c"), ("c", "a"), ("d", "a"), ("c", "e")];
        let mut all = Uses::new();
        for (from, to) in uses {
            all.entry(module(from)).or_default().insert(module(to));
        }
        assert_eq!(circles(&all), [["a", "b", "c"].map(module)]);
    }
}
