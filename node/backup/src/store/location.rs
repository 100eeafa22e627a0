//! Parses and checks the URL of an archive together with its access settings.

use crate::names::{KEPT, check_kept_name};
use quorate_api::text::excerpt;
use quorate_member::config::Backup;
use std::collections::BTreeMap;
use std::path::PathBuf;

const URL_BYTES_MAX: usize = 700;
const SCHEMES: &str = "Use s3://BUCKET/PATH, gs://BUCKET/PATH, az://CONTAINER/PATH or file:///PATH";

/// The kind of object storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Provider {
    /// Amazon S3, or a compatible server.
    S3,
    /// Google Cloud Storage.
    Google,
    /// Azure Blob Storage.
    Azure,
    /// A directory.
    Directory,
}

/// The content of a CA or key file, or its path. A path is read again on every use.
#[derive(Clone)]
pub enum Content {
    /// The path of the file.
    File(PathBuf),
    /// The content of the file, given inline.
    Text(String),
}

/// Where the credentials for a bucket come from.
#[derive(Clone)]
pub enum Credentials {
    /// The process's environment, including a cloud's metadata service.
    Ambient,
    /// A file or a directory, which is read again on every use.
    Path(PathBuf),
    /// The entries of a Secret.
    Entries(BTreeMap<String, String>),
}

/// Everything except the URL that is needed to open an archive.
#[derive(Clone, Default)]
pub struct Access {
    /// The URL of a compatible server, instead of the provider's.
    pub endpoint: Option<String>,
    /// The S3 region.
    pub region: Option<String>,
    /// CA certificates that are trusted in addition to the system's.
    pub ca: Option<Content>,
    /// The credentials, which a bucket requires.
    pub credentials: Option<Credentials>,
    /// The encryption keys.
    pub keys: Option<Content>,
}

/// A checked URL with its access settings.
#[derive(Clone)]
pub struct Location {
    /// The URL of the archive, without a trailing slash or the name of a kept snapshot.
    pub(super) url: String,
    pub(super) provider: Provider,
    pub(super) bucket: String,
    pub(super) path: String,
    pub(super) kept: Option<String>,
    pub(super) access: Access,
}

impl Location {
    /// Checks the settings that the `--backup-*` flags give. It reads no files.
    pub fn of(settings: &Backup) -> Result<Self, String> {
        let credentials = match (&settings.credentials, settings.ambient_credentials) {
            (Some(_), true) => {
                return Err(
                    "--backup-credentials and --backup-ambient-credentials are mutually \
                            exclusive. Remove one of them"
                        .to_owned(),
                );
            }
            (Some(path), false) => Some(Credentials::Path(path.clone())),
            (None, is_ambient) => is_ambient.then_some(Credentials::Ambient),
        };
        let access = Access {
            endpoint: settings.endpoint.clone(),
            region: settings.region.clone(),
            ca: settings.ca_file.clone().map(Content::File),
            credentials,
            keys: settings.key_file.clone().map(Content::File),
        };
        Self::new(&settings.url, access)
    }

    /// Checks a URL and its access settings. It reads no files.
    pub fn new(url: &str, access: Access) -> Result<Self, String> {
        // Do not quote the URL in this error, because it may contain a password or a token.
        if url.contains('?')
            || url
                .split('/')
                .nth(2)
                .is_some_and(|authority| authority.contains('@'))
        {
            return Err(format!(
                "the URL must not have a user, a password or a query. {SCHEMES}"
            ));
        }
        let invalid = |why: &str| format!("the URL {:?} {why}", excerpt(url));
        let (scheme, rest) = url.trim().split_once("://").unwrap_or_default();
        let provider = match scheme.to_ascii_lowercase().as_str() {
            "s3" => Provider::S3,
            "gs" => Provider::Google,
            "az" => Provider::Azure,
            "file" => Provider::Directory,
            _ => return Err(invalid(&format!("is not supported. {SCHEMES}"))),
        };
        let (bucket, path) = rest.split_once('/').unwrap_or((rest, ""));
        let mut parts = Vec::from_iter(
            path.split('/')
                .filter(|part| !part.is_empty() && *part != "."),
        );
        let is_name = |c: char| c.is_ascii_alphanumeric() || ".-_".contains(c);
        if url.len() > URL_BYTES_MAX || url.contains(char::is_control) || parts.contains(&"..") {
            let why = format!("must have at most {URL_BYTES_MAX} bytes, and no \"..\" in its path");
            return Err(invalid(&why));
        } else if provider == Provider::Directory && (!bucket.is_empty() || parts.is_empty()) {
            return Err(invalid(
                "needs an absolute path after three slashes, as in file:///mnt/backup",
            ));
        } else if provider != Provider::Directory
            && (bucket.is_empty() || !bucket.chars().all(is_name))
        {
            return Err(invalid(&format!("has no valid bucket name. {SCHEMES}")));
        }
        let kept = match parts[..] {
            [.., KEPT, name] if check_kept_name(name).is_ok() => Some(name.to_owned()),
            _ => None,
        };
        parts.truncate(parts.len() - if kept.is_some() { 2 } else { 0 });
        check_access(provider, &access)?;
        let path = parts.join("/");
        Ok(Self {
            url: format!("{}://{bucket}/{path}", scheme.to_ascii_lowercase())
                .trim_end_matches('/')
                .to_owned(),
            provider,
            bucket: bucket.to_owned(),
            path,
            kept,
            access,
        })
    }

    /// Returns the URL of the archive in its normal form.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns whether the URL names a kept snapshot instead of a whole archive.
    pub fn is_kept(&self) -> bool {
        self.kept.is_some()
    }
}

pub(super) fn check_access(provider: Provider, access: &Access) -> Result<(), String> {
    let Access {
        endpoint,
        region,
        ca,
        credentials,
        ..
    } = access;
    let is_remote = endpoint.is_some() || region.is_some() || ca.is_some() || credentials.is_some();
    let is_region = |region: &String| {
        region
            .chars()
            .all(|letter| letter.is_ascii_alphanumeric() || "-_".contains(letter))
    };
    let why = match provider {
        Provider::Directory if is_remote => {
            "a file:// URL takes no endpoint, region, CA or credentials. Remove them"
        }
        Provider::Directory => return Ok(()),
        // Without credentials, the library would ask the cloud's metadata service.
        _ if credentials.is_none() => {
            "a bucket needs credentials. Give them with --backup-credentials FILE, or use those \
             of the environment with --backup-ambient-credentials"
        }
        Provider::Google | Provider::Azure if region.is_some() => {
            "only an s3:// URL takes a region. Remove it"
        }
        _ if !region.iter().all(is_region) => "the region is invalid. Use a name such as eu-west-1",
        _ if !endpoint.iter().all(|it| is_endpoint(it)) => {
            "the endpoint is invalid. Use http://HOST:PORT or https://HOST, without a user or query"
        }
        _ => return Ok(()),
    };
    Err(why.to_owned())
}

fn is_endpoint(text: &str) -> bool {
    text.parse::<http::Uri>().is_ok_and(|uri| {
        let has_host = uri.authority().is_some_and(|server| {
            let has_port = server.as_str().len() > server.host().len();
            quorate_api::host::is_host(server.host()) && has_port == server.port_u16().is_some()
        });
        has_host
            && matches!(uri.scheme_str(), Some("http" | "https"))
            && !text.contains(['?', '@', '#'])
    })
}
