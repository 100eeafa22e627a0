//! Lists the third-party code in the static binary: its license notices, and an SBOM.
//!
//! Both come from the locked dependencies and from the files that those crates publish, so they
//! need no network access beyond that of the build.

use crate::shell;
use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The directory for the license notices and the SBOM in the image and the Debian package.
pub const DIRECTORY: &str = "usr/share/doc/quorate";
/// Debian's copies of the notices and the license of glibc.
const GLIBC: [&str; 2] = [
    "/usr/share/doc/libc6/copyright",
    "/usr/share/common-licenses/LGPL-2.1",
];
/// The beginnings of the names of license files, in lower case.
const LICENSE_FILES: [&str; 5] = ["license", "licence", "copying", "copyright", "notice"];

struct Component {
    name: String,
    version: String,
    /// The component's license, as an SPDX expression.
    license: String,
    /// The `type` in the component's package URL (purl), such as `cargo`.
    ecosystem: &'static str,
    texts: Vec<String>,
}

/// Returns the names and contents of the files that accompany the binary.
pub fn files() -> Result<[(&'static str, String); 3]> {
    let mut components = crates()?;
    components.extend(others()?);
    Ok([
        ("LICENSE", shell::read(&shell::root().join("LICENSE"))?),
        ("THIRD-PARTY-NOTICES", notices(&components)),
        ("sbom.cdx.json", format!("{:#}\n", sbom(&components))),
    ])
}

/// Writes [`files`] into a directory.
pub fn write(directory: &Path) -> Result<()> {
    std::fs::create_dir_all(directory)?;
    for (name, text) in files()? {
        std::fs::write(directory.join(name), text)?;
    }
    Ok(())
}

fn crates() -> Result<Vec<Component>> {
    let cargo = |line: &str| shell::output("cargo", &Vec::from_iter(line.split(' ')));
    // Filter with `cargo tree`, because `cargo metadata` also lists test-only dependencies.
    let tree = cargo("tree --locked --package=quorate --edges=normal,no-proc-macro --prefix=none")?;
    let linked = BTreeSet::from_iter(tree.lines().map(|line| line.trim_end_matches(" (*)")));
    let metadata = cargo("metadata --locked --format-version=1 --filter-platform=host-tuple")?;
    let metadata: Value = serde_json::from_str(&metadata)?;
    let mut components = Vec::new();
    for package in metadata["packages"].as_array().into_iter().flatten() {
        let field = |name: &str| package[name].as_str().unwrap_or_default().to_owned();
        let name = field("name");
        let version = field("version");
        if !linked.contains(format!("{name} v{version}").as_str()) {
            continue;
        }
        let license = field("license").replace(" / ", "/").replace('/', " OR ");
        let mut texts = license_texts(&Path::new(&field("manifest_path")).with_file_name(""))?;
        if texts.is_empty() {
            texts.push(stand_in(&license, package).with_context(|| format!("the crate {name}"))?);
        }
        components.push(Component {
            name,
            version,
            license,
            ecosystem: "cargo",
            texts,
        });
    }
    Ok(components)
}

/// Reads the license files of a crate, including those of the code that it bundles.
fn license_texts(directory: &Path) -> Result<Vec<String>> {
    let mut texts = Vec::new();
    for path in shell::files(&directory.to_string_lossy(), "")? {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let name = name.to_lowercase();
        if LICENSE_FILES.iter().any(|start| name.starts_with(start)) && !name.ends_with(".rs") {
            texts.push(String::from_utf8_lossy(&std::fs::read(path)?).into_owned());
        }
    }
    Ok(texts)
}

/// Returns the notice for a crate that publishes no license file.
fn stand_in(license: &str, package: &Value) -> Result<String> {
    let authors = package["authors"].as_array().into_iter().flatten();
    let mut holders = Vec::from_iter(authors.filter_map(Value::as_str));
    holders.extend(package["repository"].as_str());
    let mut choices = license.split(" OR ");
    let terms = if choices.any(|choice| choice == "Apache-2.0") {
        "Used under the Apache License 2.0, which is in the file LICENSE.".to_owned()
    } else {
        ensure!(license == "MIT", "it has no license file for {license:?}");
        let mit = shell::read(&shell::root().join("node/console/preact-license.txt"))?;
        mit[mit.find("Permission is").context("no MIT terms")?..].to_owned()
    };
    Ok(format!("Copyright: {}\n\n{terms}", holders.join(", ")))
}

fn others() -> Result<[Component; 4]> {
    let read = |path: &str| shell::read(&shell::root().join(path));
    let second_word = |program: &str, argument: &str| -> Result<String> {
        let printed = shell::output(program, &[argument])?;
        let version = printed.split_whitespace().nth(1);
        Ok(version.context("no version")?.to_owned())
    };
    let console: Value = serde_json::from_str(&read("console/package.json")?)?;
    let bundled = |name: &str| -> Result<Component> {
        let version = console["dependencies"][name].as_str();
        Ok(Component {
            name: name.to_owned(),
            version: version.context("the console lacks a package")?.to_owned(),
            license: "MIT".to_owned(),
            ecosystem: "npm",
            texts: vec![read(&format!("node/console/{name}-license.txt"))?],
        })
    };
    let glibc = GLIBC.map(read).into_iter().collect::<Result<Vec<_>>>();
    let rust = "Copyright: The Rust Project Developers\n\nUsed under the Apache License 2.0, which \
                is in the file LICENSE.";
    Ok([
        bundled("js-yaml")?,
        bundled("preact")?,
        Component {
            name: "rust-std".to_owned(),
            version: second_word("rustc", "--version")?,
            license: "MIT OR Apache-2.0".to_owned(),
            ecosystem: "generic",
            texts: vec![rust.to_owned()],
        },
        Component {
            name: "glibc".to_owned(),
            version: second_word("getconf", "GNU_LIBC_VERSION")?,
            license: "LGPL-2.1-or-later".to_owned(),
            ecosystem: "generic",
            texts: glibc.context("releases are built on Debian or Ubuntu")?,
        },
    ])
}

/// Prints each distinct text once, after the components that it applies to.
fn notices(components: &[Component]) -> String {
    let mut users: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for one in components {
        for text in &one.texts {
            let title = format!("{} {} ({})\n", one.name, one.version, one.license);
            users.entry(text.trim()).or_default().insert(title);
        }
    }
    let mut sections = Vec::from_iter(users.into_iter().map(|(text, titles)| {
        let rule = "=".repeat(80);
        let titles = String::from_iter(titles);
        format!("\n{rule}\n{titles}{rule}\n\n{text}\n")
    }));
    sections.sort();
    let header = "The quorate binary contains the following third-party software. To link it with \
                  another\nversion of glibc, build it from the source code of this release.\n";
    header.to_owned() + &sections.concat()
}

/// Returns a CycloneDX document. It has no timestamp, so that builds are reproducible.
fn sbom(components: &[Component]) -> Value {
    let entry = |one: &Component| {
        let version = one.version.replace('+', "%2B");
        json!({
            "type": "library", "name": one.name, "version": one.version,
            "purl": format!("pkg:{}/{}@{version}", one.ecosystem, one.name),
            "licenses": [{"expression": one.license}],
        })
    };
    json!({
        "bomFormat": "CycloneDX", "specVersion": "1.5", "version": 1,
        "metadata": {"component": {
            "type": "application", "name": "quorate", "version": env!("CARGO_PKG_VERSION"),
            "licenses": [{"expression": env!("CARGO_PKG_LICENSE")}],
        }},
        "components": Vec::from_iter(components.iter().map(entry)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn license_notices_cover_linked_crates_but_not_test_dependencies() {
        let components = crates().unwrap();
        let text = notices(&components);
        let sbom = sbom(&components).to_string();
        for name in ["ring", "tokio", "kube"] {
            assert!(text.contains(&format!("\n{name} ")), "{name}");
            assert!(sbom.contains(&format!("pkg:cargo/{name}@")), "{name}");
        }
        // The C library inside libmimalloc-sys has its own copyright holder.
        assert!(text.contains("Microsoft Corporation, Daan Leijen"));
        for name in ["proptest", "s3s", "quorate-raft"] {
            assert!(!sbom.contains(&format!("pkg:cargo/{name}@")), "{name}");
        }
    }
}
