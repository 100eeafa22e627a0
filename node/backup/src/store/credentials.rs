//! Finds the credentials and settings of a bucket in the forms in which providers save them.

use serde_json::Value;
use std::collections::BTreeMap;

pub(super) const AWS_KEY_ID: &str = "AWS_ACCESS_KEY_ID";
pub(super) const AWS_SECRET: &str = "AWS_SECRET_ACCESS_KEY";
pub(super) const AWS_TOKEN: &str = "AWS_SESSION_TOKEN";
pub(super) const AWS_REGION: &str = "AWS_REGION";
pub(super) const AWS_ENDPOINT: &str = "AWS_ENDPOINT_URL";
pub(super) const AWS_VIRTUAL_HOSTED: &str = "AWS_VIRTUAL_HOSTED_STYLE_REQUEST";
pub(super) const AWS_CHECKSUM: &str = "AWS_CHECKSUM_ALGORITHM";
pub(super) const AWS_SSE: &str = "AWS_SERVER_SIDE_ENCRYPTION";
pub(super) const AWS_KMS_KEY: &str = "AWS_SSE_KMS_KEY_ID";
pub(super) const GOOGLE_KEY: &str = "GOOGLE_SERVICE_ACCOUNT_KEY";
pub(super) const AZURE_ACCOUNT: &str = "AZURE_STORAGE_ACCOUNT_NAME";
pub(super) const AZURE_KEY: &str = "AZURE_STORAGE_ACCOUNT_KEY";
pub(super) const AZURE_SAS: &str = "AZURE_STORAGE_SAS_KEY";
pub(super) const AZURE_ENDPOINT: &str = "AZURE_STORAGE_ENDPOINT";
pub(super) const AZURE_SUFFIX: &str = "AZURE_STORAGE_ENDPOINT_SUFFIX";
/// The Secret key under which Velero stores an entire credentials file.
const WHOLE_FILE: &str = "cloud";

/// Each setting's name, with its aliases in other tools. Case and punctuation are ignored.
const NAMES: [(&str, &[&str]); 15] = [
    (AWS_KEY_ID, &["AccessKeyId", "access_key"]),
    (
        AWS_SECRET,
        &["SecretAccessKey", "secret_key", "AWSSecretKey"],
    ),
    (AWS_TOKEN, &["SessionToken", "access_token"]),
    (AWS_REGION, &["AWS_DEFAULT_REGION", "region"]),
    (
        AWS_ENDPOINT,
        &[
            "AWS_ENDPOINT_URL_S3",
            "AWS_ENDPOINT",
            "endpoint_url",
            "endpoint",
            "host_base",
        ],
    ),
    (AWS_VIRTUAL_HOSTED, &[]),
    (AWS_CHECKSUM, &[]),
    (AWS_SSE, &["server_side_encryption"]),
    (AWS_KMS_KEY, &["sse_kms_key_id", "kms_key"]),
    (GOOGLE_KEY, &[]),
    (
        AZURE_ACCOUNT,
        &["AZURE_STORAGE_ACCOUNT", "AccountName", "account"],
    ),
    (
        AZURE_KEY,
        &[
            "AZURE_STORAGE_KEY",
            "AZURE_STORAGE_ACCOUNT_ACCESS_KEY",
            "AccountKey",
            "key",
        ],
    ),
    (
        AZURE_SAS,
        &["AZURE_STORAGE_SAS_TOKEN", "SharedAccessSignature"],
    ),
    (AZURE_ENDPOINT, &["BlobEndpoint"]),
    (AZURE_SUFFIX, &["EndpointSuffix"]),
];
const CONNECTION_STRING: [&str; 2] = ["AZURE_STORAGE_CONNECTION_STRING", "connectionString"];

/// The values by canonical name, and the names that look like settings but are not supported.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Entries {
    pub values: BTreeMap<&'static str, String>,
    pub ignored: Vec<String>,
}

fn is_spelled(name: &str, known: &str) -> bool {
    let letters = |text: &str| text.replace(['_', '-', ' '], "").to_ascii_lowercase();
    letters(name) == letters(known)
}

fn canonical(name: &str) -> Option<&'static str> {
    let is_match = |alias: &&str| is_spelled(name, alias);
    let mut names = NAMES.iter();
    let found = names.find(|(ours, others)| is_match(ours) || others.iter().any(is_match));
    found.map(|(ours, _)| *ours)
}

/// Returns whether a file with this name, in a directory of credentials, should be read.
pub(super) fn is_entry(name: &str) -> bool {
    name == WHOLE_FILE
        || canonical(name).is_some()
        || name.starts_with("AWS_")
        || name.starts_with("AZURE_")
}

impl Entries {
    /// Adds one entry, such as a key of a Secret.
    pub fn add(&mut self, name: &str, value: &str) -> Result<(), String> {
        let name = name.trim();
        let value = value.trim_start_matches('\u{feff}').trim();
        if name == WHOLE_FILE {
            return self.add_file(value);
        } else if CONNECTION_STRING.iter().any(|it| is_spelled(name, it)) {
            let mut pairs = value.split(';').filter_map(|field| field.split_once('='));
            pairs.try_for_each(|(name, value)| self.add(name, value))?;
            // An Azure SAS connection string has the account name only in its endpoint URL.
            let endpoint = self.values.get(AZURE_ENDPOINT).cloned().unwrap_or_default();
            let account = endpoint.split(['/', '.']).nth(2).unwrap_or_default();
            return self.add("AccountName", account);
        }
        match canonical(name) {
            _ if value.is_empty() => {}
            // In s3cmd's configuration, the server-side encryption setting is a boolean.
            Some(AWS_SSE) if value.eq_ignore_ascii_case("false") => {}
            Some(AWS_SSE) if value.eq_ignore_ascii_case("true") => return self.add(name, "AES256"),
            Some(AWS_KEY_ID)
                if self.values.get(AWS_KEY_ID).is_some_and(|it| it != value)
                    && !is_spelled(name, AWS_KEY_ID) =>
            {
                return Err(
                    "has several access keys. Copy the one to use into its own file".into(),
                );
            }
            Some(ours) if is_spelled(name, ours) => {
                drop(self.values.insert(ours, value.to_owned()))
            }
            Some(ours) => drop(self.values.entry(ours).or_insert_with(|| value.to_owned())),
            None if name.starts_with("AWS_") || name.starts_with("AZURE_") => {
                self.ignored.push(name.to_owned());
            }
            None => {}
        }
        Ok(())
    }

    /// Adds a file: JSON, a CSV from the AWS console, or assignments in shell, INI or YAML syntax.
    pub fn add_file(&mut self, file: &str) -> Result<(), String> {
        if file.trim_start().starts_with('{') {
            let json = serde_json::from_str(file).map_err(|_| "is not valid JSON".to_owned())?;
            return match &json {
                Value::Object(fields) if fields.get("type").is_some_and(|kind| kind == "external_account") => {
                    Err("is for Google's workload identity federation, which is not supported. Use \
                         the key of a service account"
                        .to_owned())
                }
                Value::Object(fields) if fields.contains_key("private_key") => self.add(GOOGLE_KEY, file),
                _ => self.add_json("", &json),
            };
        }
        let lines = file.lines().map(str::trim);
        let lines =
            Vec::from_iter(lines.filter(|line| !line.is_empty() && !line.starts_with(['#', ';'])));
        if let [header, row, ..] = lines[..]
            && header
                .split(',')
                .any(|column| canonical(unquoted(column)) == Some(AWS_KEY_ID))
        {
            let mut pairs = header.split(',').zip(row.split(','));
            return pairs.try_for_each(|(name, value)| self.add(unquoted(name), unquoted(value)));
        }
        profile(&lines)?
            .iter()
            .try_for_each(|line| self.add_line(line))
    }

    fn add_json(&mut self, name: &str, value: &Value) -> Result<(), String> {
        match value {
            Value::Object(fields) => fields
                .iter()
                .try_for_each(|(name, it)| self.add_json(name, it)),
            Value::String(text) => self.add(name, text),
            Value::Bool(flag) => self.add(name, &flag.to_string()),
            _ => Ok(()),
        }
    }

    fn add_line(&mut self, line: &str) -> Result<(), String> {
        let strip = |prefix: &str| {
            let (start, rest) = line.split_at_checked(prefix.len())?;
            start.eq_ignore_ascii_case(prefix).then_some(rest)
        };
        let line = ["export ", "set ", "$env:"]
            .into_iter()
            .find_map(strip)
            .unwrap_or(line);
        // The Windows shell quotes the whole assignment.
        let line = Some(unquoted(line))
            .filter(|inner| line.starts_with('"') && inner.contains('='))
            .unwrap_or(line);
        let Some((name, value)) = line.split_once(['=', ':']) else {
            return Ok(());
        };
        let is_whole_string = line.contains(';')
            && ["DefaultEndpointsProtocol", "AccountName", "BlobEndpoint"].contains(&name);
        match is_whole_string {
            true => self.add(CONNECTION_STRING[0], line),
            false => self.add(unquoted(name), unquoted(value)),
        }
    }
}

/// Returns the lines of the only profile, or of the one named `default`.
fn profile<'a>(lines: &'a [&'a str]) -> Result<&'a [&'a str], String> {
    let is_header = |line: &&str| line.starts_with('[');
    if lines.iter().copied().filter(is_header).count() < 2 {
        return Ok(lines);
    }
    let start = lines.iter().position(|it| *it == "[default]");
    let why =
        "has several profiles, and none is the default. Copy the one to use into its own file";
    let rest = &lines[start.ok_or(why)? + 1..];
    Ok(&rest[..rest.iter().position(is_header).unwrap_or(rest.len())])
}

/// Returns a value without its quotes, or without a comment or a semicolon after it.
fn unquoted(value: &str) -> &str {
    let value = value.trim();
    match value.chars().next() {
        Some(quote @ ('"' | '\'')) => value[1..].split(quote).next(),
        _ => value
            .split(" #")
            .next()
            .map(|value| value.trim_end().trim_end_matches(';')),
    }
    .unwrap_or_default()
}
