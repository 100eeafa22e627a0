//! Builds the `object_store` client of each provider.

use super::location::{Location, Provider};
use super::secrets::{self, Secrets};
use object_store::aws::AmazonS3Builder;
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::client::HttpConnector;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ObjectStore, RetryConfig};
use std::sync::Arc;
use std::time::Duration;

type S3Setter = fn(AmazonS3Builder, String) -> AmazonS3Builder;

/// Returns the client, and the path of the archive in it.
pub(super) fn build(
    location: &Location,
    secrets: &Secrets,
    http: impl HttpConnector,
) -> Result<(Arc<dyn ObjectStore>, Path), String> {
    let store: Result<Arc<dyn ObjectStore>, _> = match location.provider {
        Provider::S3 => s3(location, secrets)
            .with_http_connector(http)
            .build()
            .map(|it| Arc::new(it) as _),
        Provider::Google => google(location, secrets)
            .with_http_connector(http)
            .build()
            .map(|it| Arc::new(it) as _),
        Provider::Azure => azure(location, secrets)
            .with_http_connector(http)
            .build()
            .map(|it| Arc::new(it) as _),
        Provider::Directory => return directory(location),
    };
    let store = store.map_err(|error| format!("the credentials are invalid: {error}"))?;
    Ok((
        store,
        Path::parse(&location.path).map_err(|error| error.to_string())?,
    ))
}

/// The parent must exist. Otherwise a volume that is not mounted would look like an empty archive.
pub(super) fn directory(location: &Location) -> Result<(Arc<dyn ObjectStore>, Path), String> {
    let (parent, name) = location
        .path
        .rsplit_once('/')
        .unwrap_or(("", &location.path));
    let store = LocalFileSystem::new_with_prefix(format!("/{parent}")).map_err(|_| {
        format!("the directory /{parent} does not exist or is not accessible. Create or mount it")
    })?;
    let store = store.with_fsync(true).with_automatic_cleanup(true);
    Ok((
        Arc::new(store),
        Path::parse(name).map_err(|error| error.to_string())?,
    ))
}

/// The callers retry too, and they report each failure.
fn retry() -> RetryConfig {
    RetryConfig {
        max_retries: 3,
        retry_timeout: Duration::from_secs(10),
        ..RetryConfig::default()
    }
}

fn entry<'a>(secrets: &'a Secrets, name: &str) -> Option<&'a String> {
    secrets.entries.as_ref()?.get(name)
}

fn s3(location: &Location, secrets: &Secrets) -> AmazonS3Builder {
    let mut builder = match secrets.entries {
        None => AmazonS3Builder::from_env(),
        Some(_) => AmazonS3Builder::new(),
    };
    let settings: [(_, S3Setter); 5] = [
        (
            entry(secrets, secrets::AWS_KEY_ID),
            AmazonS3Builder::with_access_key_id,
        ),
        (
            entry(secrets, secrets::AWS_SECRET),
            AmazonS3Builder::with_secret_access_key,
        ),
        (
            entry(secrets, secrets::AWS_TOKEN),
            AmazonS3Builder::with_token,
        ),
        (
            location.access.endpoint.as_ref(),
            AmazonS3Builder::with_endpoint,
        ),
        (
            location.access.region.as_ref(),
            AmazonS3Builder::with_region,
        ),
    ];
    for (value, set) in settings {
        if let Some(value) = value {
            builder = set(builder, value.clone());
        }
    }
    // Not every compatible server can delete several objects in one request.
    builder
        .with_bucket_name(&location.bucket)
        .with_disable_bulk_delete(true)
        .with_retry(retry())
}

fn google(location: &Location, secrets: &Secrets) -> GoogleCloudStorageBuilder {
    let mut builder = match entry(secrets, secrets::GOOGLE_KEY) {
        None => GoogleCloudStorageBuilder::from_env(),
        Some(key) => GoogleCloudStorageBuilder::new().with_service_account_key(key),
    };
    if let Some(endpoint) = &location.access.endpoint {
        builder = builder.with_base_url(endpoint.trim_end_matches('/'));
    }
    builder
        .with_bucket_name(&location.bucket)
        .with_retry(retry())
}

fn azure(location: &Location, secrets: &Secrets) -> MicrosoftAzureBuilder {
    let mut builder = match secrets.entries {
        None => MicrosoftAzureBuilder::from_env(),
        Some(_) => MicrosoftAzureBuilder::new(),
    };
    for (key, value) in [
        (
            AzureConfigKey::AccountName,
            entry(secrets, secrets::AZURE_ACCOUNT),
        ),
        (
            AzureConfigKey::AccessKey,
            entry(secrets, secrets::AZURE_KEY),
        ),
        (AzureConfigKey::SasKey, entry(secrets, secrets::AZURE_SAS)),
        (AzureConfigKey::Endpoint, location.access.endpoint.as_ref()),
    ] {
        if let Some(value) = value {
            builder = builder.with_config(key, value);
        }
    }
    builder
        .with_container_name(&location.bucket)
        .with_retry(retry())
}
