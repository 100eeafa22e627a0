//! Reads the credentials, the CA and the keys of a location. Errors never quote their content.

use super::credentials::{
    self, AWS_KEY_ID, AWS_SECRET, AZURE_ACCOUNT, AZURE_KEY, AZURE_SAS, Entries, GOOGLE_KEY,
};
use super::location::{Content, Credentials, Location, Provider};
use crate::keys::Keys;
use quorate_api::text;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

const FILE_BYTES_MAX: u64 = 1 << 20;

/// The secrets from which a bucket client is built. The client is rebuilt when they change.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Secrets {
    /// The credentials, or `None` for those of the environment.
    pub entries: Option<Entries>,
    pub ca: Option<Vec<u8>>,
}

impl Secrets {
    pub fn read(location: &Location) -> Result<Self, String> {
        let (source, entries) = match &location.access.credentials {
            None | Some(Credentials::Ambient) => (String::new(), None),
            Some(Credentials::Entries(pairs)) => {
                let source = "the credentials Secret";
                let mut entries = Entries::default();
                let added = pairs
                    .iter()
                    .try_for_each(|(name, it)| entries.add(name, it));
                added.map_err(|why| format!("{source} {why}"))?;
                (source.to_owned(), Some(entries))
            }
            Some(Credentials::Path(path)) => {
                let source = format!("the credentials path {path:?}");
                let entries = read_credentials(path).map_err(|why| format!("{source} {why}"))?;
                (source, Some(entries))
            }
        };
        if let Some(entries) = &entries {
            check(location.provider, &entries.values).map_err(|why| format!("{source} {why}"))?;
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

/// Returns a description of the file or Secret for error messages, and its content.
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

fn read_credentials(path: &Path) -> Result<Entries, String> {
    let read_text = |path: &Path| {
        let bytes = read(path).map_err(|error| format!("cannot be read: {error}"))?;
        text::decode(&bytes).map_err(|error| error.to_string())
    };
    let mut entries = Entries::default();
    if !path.is_dir() {
        return entries.add_file(&read_text(path)?).map(|()| entries);
    }
    // The kubelet swaps the files of a Secret through one link. Resolving it once keeps an old key
    // ID from being paired with a new secret.
    let dir = path
        .join("..data")
        .canonicalize()
        .unwrap_or_else(|_| path.to_owned());
    let files = std::fs::read_dir(&dir).map_err(|error| format!("cannot be read: {error}"))?;
    let names = files.filter_map(|it| it.ok()?.file_name().into_string().ok());
    for name in BTreeSet::from_iter(names.filter(|it| credentials::is_entry(it))) {
        entries.add(&name, &read_text(&dir.join(&name))?)?;
    }
    Ok(entries)
}

/// Checks that the credentials are complete and well-formed. If one were missing, `object_store`
/// would fall back to the cloud's metadata service.
fn check(provider: Provider, entries: &BTreeMap<&'static str, String>) -> Result<(), String> {
    let needed: &[&[&str]] = match provider {
        Provider::S3 => &[&[AWS_KEY_ID], &[AWS_SECRET]],
        Provider::Google => &[&[GOOGLE_KEY]],
        Provider::Azure => &[&[AZURE_ACCOUNT], &[AZURE_KEY, AZURE_SAS]],
        Provider::Directory => &[],
    };
    let has_one_of = |names: &[&str]| names.iter().any(|it| entries.contains_key(*it));
    if let Some(names) = needed.iter().find(|names| !has_one_of(names)) {
        let lines = Vec::from_iter(needed.iter().map(|it| format!("{}=VALUE", it[0])));
        let missing = names.join(" or ");
        let lines = lines.join(" and ");
        return Err(format!(
            "has no {missing}. It needs entries such as {lines}"
        ));
    }
    // These values go into HTTP headers, and the library's error would not name the entry.
    let mut in_headers = entries.iter().filter(|(name, _)| **name != GOOGLE_KEY);
    match in_headers.find(|(_, value)| !value.bytes().all(|it| it.is_ascii_graphic())) {
        Some((name, _)) => Err(format!(
            "has a space or a special character in {name}. Correct it"
        )),
        None => Ok(()),
    }
}
