//! Parses a manifest into a `KvCluster`, or into an error with the file, line, column and field.
//!
//! Pure, and safe on arbitrary text. The manifest is checked against the resource's own schema, so
//! the same manifests are valid locally and on Kubernetes.
//!
//! Must not know: where the file came from, other than its name for messages.

mod check;
mod tree;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use k8s_openapi::api::core::v1::Secret;
use quorate_api::text::excerpt;
use quorate_api::yaml;
use serde_saphyr::Location;

use crate::crd::{API_VERSION, KIND, KvCluster, schema};
use crate::desired::Desired;
use crate::manifest::check::check;
use crate::manifest::tree::{Node, Tree};
use crate::record::Record;
use crate::validate::{SettingsCheck, validate};

/// The largest manifest, in bytes: what an object may be on Kubernetes, with room for comments.
pub const MANIFEST_BYTES_MAX: usize = 1 << 20;

const SERVER_METADATA: [&str; 6] = [
    "managedFields",
    "ownerReferences",
    "selfLink",
    "generateName",
    "deletionTimestamp",
    "deletionGracePeriodSeconds",
];

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ManifestError {
    pub file: String,
    /// Line, from 1; 0 when it is the whole file.
    pub line: u64,
    /// Column, from 1; 0 when it is the whole line or file.
    pub column: u64,
    /// The field, `spec.storage.size`; empty when it is the whole document.
    pub path: String,
    pub problem: String,
}

impl fmt::Display for ManifestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ManifestError {
            file,
            line,
            column,
            path,
            problem,
        } = self;
        write!(f, "{file}")?;
        if *line > 0 {
            write!(f, ":{line}:{column}")?;
        }
        match path.is_empty() {
            true => write!(f, ": {problem}"),
            false => write!(f, ": {path}: {problem}"),
        }
    }
}

impl std::error::Error for ManifestError {}

impl ManifestError {
    fn at(file: &str, location: Location, path: &str, problem: impl Into<String>) -> ManifestError {
        ManifestError {
            file: file.to_owned(),
            line: location.line(),
            column: location.column(),
            path: path.to_owned(),
            problem: problem.into(),
        }
    }

    fn whole(file: &str, problem: impl Into<String>) -> ManifestError {
        ManifestError {
            file: file.to_owned(),
            line: 0,
            column: 0,
            path: String::new(),
            problem: problem.into(),
        }
    }
}

/// What the `KvCluster` of a manifest asks for, or everything that is wrong with it. `file` is only
/// named in errors.
pub fn validated(file: &str, text: &str, settings: SettingsCheck) -> Result<Desired, String> {
    let cluster = parse(file, text).map_err(|error| error.to_string())?;
    validate(&cluster, &Record::default(), settings).map_err(|invalid| format!("{file}: {invalid}"))
}

/// Reads the one `KvCluster` of a manifest. `file` is only named in errors.
pub fn parse(file: &str, text: &str) -> Result<KvCluster, ManifestError> {
    let bytes = text.len();
    if bytes > MANIFEST_BYTES_MAX {
        let problem =
            format!("has {bytes} bytes; a manifest can have at most {MANIFEST_BYTES_MAX}");
        return Err(ManifestError::whole(file, problem));
    }
    let documents = documents(text).map_err(|error| {
        let problem = yaml::explain(&error, text);
        match error.location() {
            Some(location) => ManifestError::at(file, location, "", problem),
            None => ManifestError::whole(file, problem),
        }
    })?;
    let with_hint = |mut error: ManifestError| {
        if let Some(hint) = yaml::hint(text, error.line) {
            error.problem = format!("{}. Note that {hint}", error.problem);
        }
        error
    };
    let document = only_cluster(file, documents).map_err(with_hint)?;
    let schema = schema().map_err(|error| ManifestError::whole(file, error.to_string()))?;
    check(&document, &schema).map_err(|wrong| {
        with_hint(ManifestError::at(
            file,
            wrong.location,
            &wrong.path,
            wrong.problem,
        ))
    })?;
    let location = document.location;
    serde_json::from_value(document.into_json())
        .map_err(|error| ManifestError::at(file, location, "", error.to_string()))
}

/// Returns the Secrets with these names in the cluster's namespace. An error quotes no value.
pub fn secrets<'a>(
    text: &str,
    cluster: &KvCluster,
    names: impl IntoIterator<Item = &'a String>,
) -> Result<BTreeMap<String, Secret>, String> {
    let names = Vec::from_iter(names);
    let documents = documents(text).map_err(|_| "The manifest is not valid YAML.")?;
    let mut secrets = BTreeMap::new();
    for document in documents {
        let metadata = |field| document.field("metadata")?.field(field)?.text();
        let mut named = names.iter().copied();
        let name = named.find(|name| metadata("name") == Some(name));
        let namespaces = metadata("namespace").zip(cluster.metadata.namespace.as_deref());
        let is_ours = document.field("kind").and_then(Tree::text) == Some("Secret")
            && namespaces.is_none_or(|(its, ours)| its == ours);
        let Some(name) = name.filter(|_| is_ours) else {
            continue;
        };
        let line = document.location.line();
        let secret = serde_json::from_value(document.into_json()).map_err(|_| {
            format!(
                "Secret {name} at line {line} is invalid: it needs `apiVersion: v1`, and strings \
                 in `stringData` or base64 in `data`."
            )
        })?;
        if secrets.insert(name.clone(), secret).is_some() {
            return Err(format!(
                "Secret {name} is defined again at line {line}; keep one."
            ));
        }
    }
    Ok(secrets)
}

/// Returns the objects in a file. The output of `kubectl get` is read like the manifests that it
/// came from: a list stands for its items, and the fields that the server writes are dropped.
fn documents(text: &str) -> Result<Vec<Tree>, serde_saphyr::Error> {
    let mut objects = Vec::new();
    for mut document in serde_saphyr::from_multiple::<Tree>(text)? {
        let kind = document.field("kind").and_then(Tree::text);
        if !kind.is_some_and(|kind| kind.ends_with("List")) {
            objects.push(document);
        } else if let Some(Node::List(items)) = document.remove("items").map(|it| it.node) {
            objects.extend(items);
        }
    }
    for object in &mut objects {
        object.remove("status");
        if let Some(metadata) = object.field_mut("metadata") {
            for name in SERVER_METADATA {
                metadata.remove(name);
            }
        }
    }
    Ok(objects)
}

/// The one document that is a `KvCluster`; documents of other kinds are left to others.
fn only_cluster(file: &str, documents: Vec<Tree>) -> Result<Tree, ManifestError> {
    let mut cluster: Option<Tree> = None;
    let mut others = BTreeSet::new();
    for document in documents {
        if document.node == Node::Null {
            continue;
        }
        let text = |name: &str| document.field(name).and_then(Tree::text).map(str::to_owned);
        let (version, kind) = (text("apiVersion"), text("kind"));
        let Some(kind) = kind else {
            let problem = format!("is missing; write `kind: {KIND}`");
            return Err(ManifestError::at(file, document.location, "kind", problem));
        };
        if kind != KIND {
            others.insert(excerpt(&kind).into_owned());
            continue;
        }
        if version.as_deref() != Some(API_VERSION) {
            let problem = match version {
                Some(version) => format!(
                    "`{}` is not supported; use `{API_VERSION}`",
                    excerpt(&version)
                ),
                None => format!("is missing; write `apiVersion: {API_VERSION}`"),
            };
            let at = document
                .field("apiVersion")
                .map_or(document.location, |tree| tree.location);
            return Err(ManifestError::at(file, at, "apiVersion", problem));
        }
        if let Some(first) = &cluster {
            let problem = format!(
                "is the second {KIND}; the first is at line {}. Keep one {KIND} in a file",
                first.location.line()
            );
            return Err(ManifestError::at(file, document.location, "", problem));
        }
        cluster = Some(document);
    }
    cluster.ok_or_else(|| {
        let found = match others.is_empty() {
            true => "is empty".to_owned(),
            false => format!(
                "contains {}",
                Vec::from_iter(others.into_iter().take(10)).join(", ")
            ),
        };
        ManifestError::whole(
            file,
            format!("{found}; one {KIND} ({API_VERSION}) is needed"),
        )
    })
}
