//! Reads the credentials, the CA and the keys of a location. Errors never quote their content.

use super::location::{Content, Credentials, Location, Provider};
use crate::keys::Keys;
use quorate_api::text;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

const FILE_BYTES_MAX: u64 = 1 << 20;

pub(super) const AWS_KEY_ID: &str = "AWS_ACCESS_KEY_ID";
pub(super) const AWS_SECRET: &str = "AWS_SECRET_ACCESS_KEY";
pub(super) const AWS_TOKEN: &str = "AWS_SESSION_TOKEN";
pub(super) const GOOGLE_KEY: &str = "GOOGLE_SERVICE_ACCOUNT_KEY";
pub(super) const AZURE_ACCOUNT: &str = "AZURE_STORAGE_ACCOUNT_NAME";
pub(super) const AZURE_KEY: &str = "AZURE_STORAGE_ACCOUNT_KEY";
pub(super) const AZURE_SAS: &str = "AZURE_STORAGE_SAS_KEY";
const NAMES: [&str; 7] = [
    AWS_KEY_ID,
    AWS_SECRET,
    AWS_TOKEN,
    GOOGLE_KEY,
    AZURE_ACCOUNT,
    AZURE_KEY,
    AZURE_SAS,
];

/// What a client of the bucket is built from. It is rebuilt when this changes.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Secrets {
    /// The credentials by name, or `None` for those of the environment.
    pub entries: Option<BTreeMap<&'static str, String>>,
    pub ca: Option<Vec<u8>>,
}

impl Secrets {
    pub fn read(location: &Location) -> Result<Self, String> {
        let (source, entries) = match &location.access.credentials {
            None | Some(Credentials::Ambient) => (String::new(), None),
            Some(Credentials::Entries(entries)) => {
                let pairs = entries
                    .iter()
                    .map(|(name, value)| (name.as_str(), value.as_str()));
                ("the credentials Secret".to_owned(), Some(known(pairs)))
            }
            Some(Credentials::Path(path)) => {
                let source = format!("the credentials path {path:?}");
                let entries = read_credentials(path).map_err(|why| format!("{source} {why}"))?;
                (source, Some(entries))
            }
        };
        if let Some(entries) = &entries {
            check(location.provider, entries).map_err(|why| format!("{source} {why}"))?;
        }
        let ca = location.access.ca.as_ref().map(|ca| content("CA", ca));
        let ca = ca.transpose()?.map(|(_, pem)| pem);
        Ok(Self { entries, ca })
    }
}

pub(super) fn keys(location: &Location) -> Result<Keys, String> {
    let Some(keys) = &location.access.keys else {
        return Ok(Keys::default());
    };
    let (source, bytes) = content("key", keys)?;
    Keys::parse(&bytes).map_err(|why| format!("{source} {why}"))
}

/// Returns the name of the source for messages, and its bytes.
fn content(kind: &str, content: &Content) -> Result<(String, Vec<u8>), String> {
    match content {
        Content::Text(text) => Ok((format!("the {kind} Secret"), text.clone().into_bytes())),
        Content::File(path) => {
            let source = format!("the {kind} file {path:?}");
            let bytes = read(path).map_err(|error| format!("{source} cannot be read: {error}"))?;
            Ok((source, bytes))
        }
    }
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?
        .take(FILE_BYTES_MAX + 1)
        .read_to_end(&mut bytes)?;
    match bytes.len() as u64 > FILE_BYTES_MAX {
        true => Err(io::Error::other("it is larger than 1 MiB")),
        false => Ok(bytes),
    }
}

fn read_credentials(path: &Path) -> Result<BTreeMap<&'static str, String>, String> {
    let read_text = |path: &Path| {
        let bytes = read(path).map_err(|error| format!("cannot be read: {error}"))?;
        text::decode(&bytes).map_err(|error| error.to_string())
    };
    if !path.is_dir() {
        return parse(&read_text(path)?);
    }
    // The kubelet swaps the files of a Secret through one link. Resolving it once keeps an old key
    // ID from being paired with a new secret.
    let dir = path
        .join("..data")
        .canonicalize()
        .unwrap_or_else(|_| path.to_owned());
    let mut values = Vec::new();
    for name in NAMES.into_iter().filter(|name| dir.join(name).exists()) {
        values.push((name, read_text(&dir.join(name))?));
    }
    Ok(known(
        values.iter().map(|(name, value)| (*name, value.as_str())),
    ))
}

/// Parses `NAME=VALUE` lines as shells and the AWS CLI write them, or Google's JSON key file.
fn parse(file: &str) -> Result<BTreeMap<&'static str, String>, String> {
    if file.trim_start().starts_with('{') {
        return Ok(known([(GOOGLE_KEY, file)].into_iter()));
    }
    let lines = file.lines().map(str::trim);
    if lines.clone().filter(|line| line.starts_with('[')).count() > 1 {
        return Err("has several profiles. Copy the one to use into a file of its own".to_owned());
    }
    let pairs = lines.filter_map(|line| line.trim_start_matches("export ").split_once('='));
    Ok(known(
        pairs.map(|(name, value)| (name, unquoted(value.trim()))),
    ))
}

/// Returns a value without its quotes, or without a comment after it.
fn unquoted(value: &str) -> &str {
    match value.chars().next() {
        Some(quote @ ('"' | '\'')) => value[1..].split(quote).next(),
        _ => value.split(" #").next(),
    }
    .unwrap_or_default()
}

fn known<'a>(pairs: impl Iterator<Item = (&'a str, &'a str)>) -> BTreeMap<&'static str, String> {
    let entry = |(name, value): (&str, &str)| {
        let name = NAMES
            .into_iter()
            .find(|it| it.eq_ignore_ascii_case(name.trim()))?;
        let value = value.trim_start_matches('\u{feff}').trim();
        (!value.is_empty()).then(|| (name, value.to_owned()))
    };
    pairs.filter_map(entry).collect()
}

/// A builder that lacks a credential would fall back to the cloud's metadata service.
fn check(provider: Provider, entries: &BTreeMap<&'static str, String>) -> Result<(), String> {
    let needed: &[&[&str]] = match provider {
        Provider::S3 => &[&[AWS_KEY_ID], &[AWS_SECRET]],
        Provider::Google => &[&[GOOGLE_KEY]],
        Provider::Azure => &[&[AZURE_ACCOUNT], &[AZURE_KEY, AZURE_SAS]],
        Provider::Directory => &[],
    };
    if let Some(names) = needed
        .iter()
        .find(|it| !it.iter().any(|it| entries.contains_key(it)))
    {
        return Err(format!("has no {}. Add it", names.join(" or ")));
    }
    // The library panics on a value that is not valid in an HTTP header.
    let mut in_headers = entries.iter().filter(|(name, _)| **name != GOOGLE_KEY);
    match in_headers.find(|(_, value)| !value.bytes().all(|it| it.is_ascii_graphic())) {
        Some((name, _)) => Err(format!(
            "has a space or a special character in {name}. Correct it"
        )),
        None => Ok(()),
    }
}
