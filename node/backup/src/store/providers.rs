//! Builds the `object_store` client of each provider.

use super::credentials as names;
use super::location::{Access, Location, Provider, check_access};
use super::secrets::Secrets;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::client::HttpConnector;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ObjectStore, RetryConfig};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Returns the client, and the path of the archive in it.
pub(super) fn build(
    location: &Location,
    secrets: &Secrets,
    http: impl HttpConnector,
) -> Result<(Arc<dyn ObjectStore>, Path), String> {
    let store: Result<Arc<dyn ObjectStore>, _> = match location.provider {
        Provider::S3 => s3(location, secrets)?
            .with_http_connector(http)
            .build()
            .map(|store| Arc::new(store) as _),
        Provider::Google => google(location, secrets)
            .with_http_connector(http)
            .build()
            .map(|store| Arc::new(store) as _),
        Provider::Azure => azure(location, secrets)?
            .with_http_connector(http)
            .build()
            .map(|store| Arc::new(store) as _),
        Provider::Directory => return directory(location),
    };
    let store = store.map_err(|error| format!("the credentials are invalid: {error}"))?;
    let root = Path::parse(&location.path).map_err(|error| error.to_string())?;
    Ok((store, root))
}

/// Returns the store for a directory archive. Its parent must exist, or an unmounted volume would
/// look like an empty archive.
pub(super) fn directory(location: &Location) -> Result<(Arc<dyn ObjectStore>, Path), String> {
    let (parent, name) = location
        .path
        .rsplit_once('/')
        .unwrap_or(("", &location.path));
    let store = LocalFileSystem::new_with_prefix(format!("/{parent}")).map_err(|_| {
        format!("the directory /{parent} does not exist or is not accessible. Create or mount it")
    })?;
    let store = store.with_fsync(true).with_automatic_cleanup(true);
    let root = Path::parse(name).map_err(|error| error.to_string())?;
    Ok((Arc::new(store), root))
}

/// Returns a short retry policy for one request. Uploads and restores add their own longer retries.
fn retry() -> RetryConfig {
    RetryConfig {
        max_retries: 3,
        retry_timeout: Duration::from_secs(10),
        ..RetryConfig::default()
    }
}

fn entry<'a>(secrets: &'a Secrets, name: &str) -> Option<&'a String> {
    secrets.entries.as_ref()?.values.get(name)
}

/// Returns the endpoint and the region. Explicit settings override those in the credentials.
fn address(
    location: &Location,
    endpoint: Option<String>,
    region: Option<String>,
) -> Result<Access, String> {
    let endpoint = endpoint.map(|url| {
        if url.contains("://") {
            url
        } else {
            format!("https://{url}")
        }
    });
    let given = location.access.clone();
    let access = Access {
        endpoint: given.endpoint.or(endpoint),
        region: given.region.or(region),
        ..given
    };
    check_access(location.provider, &access).map_err(|why| format!("in the credentials, {why}"))?;
    Ok(access)
}

fn s3(location: &Location, secrets: &Secrets) -> Result<AmazonS3Builder, String> {
    let mut values: BTreeMap<String, String> = match &secrets.entries {
        Some(entries) => entries
            .values
            .iter()
            .map(|(name, it)| ((*name).into(), it.clone()))
            .collect(),
        None => std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()))
            .collect(),
    };
    values.retain(|name, _| name.starts_with("AWS_"));
    // Ignore s3cmd's default endpoint, which has no region. The library derives a better one.
    let endpoint = values
        .remove(names::AWS_ENDPOINT)
        .filter(|endpoint| endpoint != "s3.amazonaws.com");
    let Access {
        mut endpoint,
        region,
        ..
    } = address(location, endpoint, values.remove(names::AWS_REGION))?;
    let is_virtual = values.get(names::AWS_VIRTUAL_HOSTED);
    let is_virtual = is_virtual
        .is_some_and(|value| ["true", "1", "yes", "y", "on"].contains(&&*value.to_lowercase()));
    let host_start = format!("://{}.", location.bucket);
    if let Some(endpoint) = endpoint
        .as_mut()
        .filter(|it| is_virtual && !it.contains(&host_start))
    {
        *endpoint = endpoint
            .trim_end_matches('/')
            .replacen("://", &host_start, 1);
    }
    values.extend(endpoint.map(|it| (names::AWS_ENDPOINT.to_owned(), it)));
    values.extend(region.map(|it| (names::AWS_REGION.to_owned(), it)));
    if values.contains_key(names::AWS_KMS_KEY) {
        values.retain(|name, value| name != names::AWS_SSE || value != "AES256");
        values
            .entry(names::AWS_SSE.to_owned())
            .or_insert("aws:kms".to_owned());
    }
    // A bucket with Object Lock requires a checksum.
    values
        .entry(names::AWS_CHECKSUM.to_owned())
        .or_insert("sha256".to_owned());
    values.retain(|name, value| name != names::AWS_CHECKSUM || !value.eq_ignore_ascii_case("none"));
    let mut builder = AmazonS3Builder::new();
    for (name, value) in values {
        if let Ok(key) = name.to_ascii_lowercase().parse::<AmazonS3ConfigKey>() {
            builder = builder.with_config(key, value);
        }
    }
    // Not every compatible server can delete several objects in one request.
    Ok(builder
        .with_bucket_name(&location.bucket)
        .with_disable_bulk_delete(true)
        .with_retry(retry()))
}

fn google(location: &Location, secrets: &Secrets) -> GoogleCloudStorageBuilder {
    let mut builder = match entry(secrets, names::GOOGLE_KEY) {
        None => GoogleCloudStorageBuilder::from_env(),
        Some(key) => GoogleCloudStorageBuilder::new().with_service_account_key(key),
    };
    if let Some(endpoint) = &location.access.endpoint {
        builder = builder.with_base_url(endpoint.trim_end_matches('/'));
    }
    // Bulk deletes use the JSON API, which a server with only the XML API lacks.
    builder
        .with_bucket_name(&location.bucket)
        .with_disable_bulk_delete(true)
        .with_retry(retry())
}

fn azure(location: &Location, secrets: &Secrets) -> Result<MicrosoftAzureBuilder, String> {
    let mut builder = match secrets.entries {
        None => MicrosoftAzureBuilder::from_env(),
        Some(_) => MicrosoftAzureBuilder::new(),
    };
    let entry = |name| entry(secrets, name).cloned();
    let account = entry(names::AZURE_ACCOUNT);
    let suffix = entry(names::AZURE_SUFFIX);
    let of_cloud = account
        .as_ref()
        .zip(suffix)
        .map(|(account, it)| format!("{account}.blob.{it}"));
    let access = address(location, entry(names::AZURE_ENDPOINT).or(of_cloud), None)?;
    for (key, value) in [
        (AzureConfigKey::AccountName, account),
        (AzureConfigKey::AccessKey, entry(names::AZURE_KEY)),
        (AzureConfigKey::SasKey, entry(names::AZURE_SAS)),
        (AzureConfigKey::Endpoint, access.endpoint),
    ] {
        if let Some(value) = value {
            builder = builder.with_config(key, value);
        }
    }
    let account = builder.get_config_value(&AzureConfigKey::AccountName);
    if account.is_none() {
        return Err(format!(
            "ambient credentials need the storage account. Set the environment variable {}, in a \
             KvCluster with spec.env",
            names::AZURE_ACCOUNT
        ));
    }
    Ok(builder
        .with_container_name(&location.bucket)
        .with_retry(retry()))
}
