//! Parses a manifest into its resources, or into an error with the file, line, column and field.
//!
//! Pure, and safe on arbitrary text. The manifest is checked against the resource's own schema, so
//! the same manifests are valid locally and on Kubernetes.
//!
//! Must not know: where the file came from, other than its name for messages.

mod check;
mod tree;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::LazyLock;

use k8s_openapi::api::core::v1::Secret;
use quorate_api::text::excerpt;
use quorate_api::yaml;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;
use serde_saphyr::Location;

use crate::crd::{API_VERSION, KIND, KvCluster, KvKeyspace, keyspace_schema, schema};
use crate::desired::Desired;
use crate::manifest::check::check;
use crate::manifest::tree::{Node, Tree};
use crate::record::Record;
use crate::validate::{SettingsCheck, validate};

/// The maximum manifest size, in bytes. It fits a Kubernetes object and its comments.
pub const MANIFEST_BYTES_MAX: usize = 1 << 20;

const KEYSPACE_KIND: &str = "KvKeyspace";

type Schema = Result<Value, serde_json::Error>;

/// The schemas are cached, because building one takes longer than checking a manifest.
static CLUSTER_SCHEMA: LazyLock<Schema> = LazyLock::new(schema);
static KEYSPACE_SCHEMA: LazyLock<Schema> = LazyLock::new(keyspace_schema);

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
    /// The line, counted from 1, or 0 if the error concerns the whole file.
    pub line: u64,
    /// The column, counted from 1, or 0 if the error concerns the whole line or file.
    pub column: u64,
    /// The field path, such as `spec.storage.size`. Empty if the error concerns the whole document.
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

/// Returns the desired state of a manifest's `KvCluster`, or its validation errors. `file` is used
/// only in error messages.
pub fn validated(file: &str, text: &str, settings: SettingsCheck) -> Result<Desired, String> {
    let cluster = parse(file, text).map_err(|error| error.to_string())?;
    validate(&cluster, &Record::default(), settings).map_err(|invalid| format!("{file}: {invalid}"))
}

/// Reads the one `KvCluster` of a manifest. `file` is only named in errors.
pub fn parse(file: &str, text: &str) -> Result<KvCluster, ManifestError> {
    parse_named(file, text, None)
}

/// Like [`parse`]. With a name, the manifest's other clusters are ignored.
pub fn parse_named(file: &str, text: &str, name: Option<&str>) -> Result<KvCluster, ManifestError> {
    let mut documents = read_documents(file, text)?;
    documents
        .retain(|document| !is_kind(document, KIND) || name.is_none() || name_of(document) == name);
    let document = only_cluster(file, documents).map_err(|error| with_hint(text, error))?;
    decode(file, text, document, &CLUSTER_SCHEMA)
}

/// Returns the names of the `KvCluster`s of a manifest, in order and without repetitions.
pub fn cluster_names(file: &str, text: &str) -> Result<Vec<String>, ManifestError> {
    let mut names = Vec::new();
    for document in read_documents(file, text)?
        .iter()
        .filter(|document| is_kind(document, KIND))
    {
        let Some(name) = name_of(document) else {
            let problem = "is missing; give the cluster a name";
            return Err(ManifestError::at(
                file,
                document.location,
                "metadata.name",
                problem,
            ));
        };
        if !names.iter().any(|it| it == name) {
            names.push(name.to_owned());
        }
    }
    Ok(names)
}

pub fn clusters(file: &str, text: &str) -> Result<Vec<KvCluster>, ManifestError> {
    all_of_kind(file, text, KIND, &CLUSTER_SCHEMA)
}

pub fn keyspaces(file: &str, text: &str) -> Result<Vec<KvKeyspace>, ManifestError> {
    all_of_kind(file, text, KEYSPACE_KIND, &KEYSPACE_SCHEMA)
}

fn all_of_kind<T: DeserializeOwned>(
    file: &str,
    text: &str,
    kind: &str,
    schema: &Schema,
) -> Result<Vec<T>, ManifestError> {
    let mut all = Vec::new();
    let mut names = BTreeSet::new();
    for document in read_documents(file, text)? {
        if document.node == Node::Null
            || kind_of(file, &document).map_err(|error| with_hint(text, error))? != kind
        {
            continue;
        }
        check_version(file, &document).map_err(|error| with_hint(text, error))?;
        let namespace = document
            .field("metadata")
            .and_then(|metadata| metadata.field("namespace"));
        let namespace = namespace.and_then(Tree::text).unwrap_or("default");
        if name_of(&document).is_some_and(|name| !names.insert(format!("{namespace}/{name}"))) {
            let problem = format!("another {kind} has this name; rename one, or use two files");
            return Err(ManifestError::at(
                file,
                document.location,
                "metadata.name",
                problem,
            ));
        }
        all.push(decode(file, text, document, schema)?);
    }
    Ok(all)
}

fn kind_of<'a>(file: &str, document: &'a Tree) -> Result<&'a str, ManifestError> {
    let text = |name| document.field(name).and_then(Tree::text);
    let problem = match text("kind") {
        None => format!("is missing; write `kind: {KIND}`"),
        Some(kind)
            if text("apiVersion") == Some(API_VERSION) && !matches!(kind, KIND | KEYSPACE_KIND) =>
        {
            format!(
                "`{}` is not supported; use `{KIND}` or `{KEYSPACE_KIND}`",
                excerpt(kind)
            )
        }
        Some(kind) => return Ok(kind),
    };
    Err(ManifestError::at(file, document.location, "kind", problem))
}

fn check_version(file: &str, document: &Tree) -> Result<(), ManifestError> {
    let field = document.field("apiVersion");
    let problem = match field.and_then(Tree::text) {
        Some(API_VERSION) => return Ok(()),
        Some(other) => format!("`{}` is not supported; use `{API_VERSION}`", excerpt(other)),
        None => format!("is missing; write `apiVersion: {API_VERSION}`"),
    };
    let at = field.unwrap_or(document).location;
    Err(ManifestError::at(file, at, "apiVersion", problem))
}

fn is_kind(document: &Tree, kind: &str) -> bool {
    document.field("kind").and_then(Tree::text) == Some(kind)
}

fn name_of(document: &Tree) -> Option<&str> {
    document.field("metadata")?.field("name")?.text()
}

fn read_documents(file: &str, text: &str) -> Result<Vec<Tree>, ManifestError> {
    let bytes = text.len();
    if bytes > MANIFEST_BYTES_MAX {
        let problem =
            format!("has {bytes} bytes; a manifest can have at most {MANIFEST_BYTES_MAX}");
        return Err(ManifestError::whole(file, problem));
    }
    documents(text).map_err(|error| {
        let problem = yaml::explain(&error, text);
        match error.location() {
            Some(location) => ManifestError::at(file, location, "", problem),
            None => ManifestError::whole(file, problem),
        }
    })
}

fn with_hint(text: &str, mut error: ManifestError) -> ManifestError {
    if let Some(hint) = yaml::hint(text, error.line) {
        error.problem = format!("{}. Note that {hint}", error.problem);
    }
    error
}

/// Checks a document against the schema of its kind, and converts it.
fn decode<T: DeserializeOwned>(
    file: &str,
    text: &str,
    document: Tree,
    schema: &Schema,
) -> Result<T, ManifestError> {
    let schema = schema
        .as_ref()
        .map_err(|error| ManifestError::whole(file, error.to_string()))?;
    check(&document, schema).map_err(|wrong| {
        with_hint(
            text,
            ManifestError::at(file, wrong.location, &wrong.path, wrong.problem),
        )
    })?;
    let location = document.location;
    // Use the deserializer that stored objects use, so that only one is compiled.
    serde_path_to_error::deserialize(document.into_json())
        .map_err(|error| ManifestError::at(file, location, "", error.into_inner().to_string()))
}

/// Returns the manifest's Secrets with these names. Error messages never contain secret values.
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
    for mut document in yaml_or_json(text)? {
        let kind = document.field("kind").and_then(Tree::text);
        if !kind.is_some_and(|kind| kind.ends_with("List")) {
            objects.push(document);
        } else if let Some(Node::List(items)) = document.remove("items").map(|items| items.node) {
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

/// Parses YAML documents, or JSON objects that follow each other, as `jq` prints them.
fn yaml_or_json(text: &str) -> Result<Vec<Tree>, serde_saphyr::Error> {
    // Lift the parser's limit on documents, because the manifest's size already bounds them.
    let options = serde_saphyr::options! {
        budget: serde_saphyr::budget! { max_documents: MANIFEST_BYTES_MAX },
    };
    let mut objects = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    // A comma after each object makes a YAML list, in which the line numbers stay the same.
    let mut list = "[".to_owned();
    let mut start = 0;
    let mut count = 0;
    while text.trim_start().starts_with('{') && matches!(objects.next(), Some(Ok(_))) {
        list.extend([&text[start..objects.byte_offset()], ","]);
        start = objects.byte_offset();
        count += 1;
    }
    match count > 1 && text[start..].trim().is_empty() {
        true => serde_saphyr::from_str_with_options(&(list + "]"), options),
        false => serde_saphyr::from_multiple_with_options(text, options),
    }
}

/// Returns the only `KvCluster` document. Documents of other kinds are ignored.
fn only_cluster(file: &str, documents: Vec<Tree>) -> Result<Tree, ManifestError> {
    let mut cluster: Option<Tree> = None;
    let mut others = BTreeSet::new();
    for document in documents {
        if document.node == Node::Null {
            continue;
        }
        let kind = kind_of(file, &document)?;
        if kind != KIND {
            others.insert(excerpt(kind).into_owned());
            continue;
        }
        check_version(file, &document)?;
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
