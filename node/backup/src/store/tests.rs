//! Tests of the settings and credentials. They open no socket: requests go to a [`Recorder`].

use super::bucket::Store;
use super::http::{is_metadata_host, wrong_region};
use super::secrets::Secrets;
use super::{Access, Credentials, Location, providers};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService,
};
use quorate_base::env::{Bucket as _, BucketError};
use std::sync::{Arc, Mutex};

/// Records the URL and the headers of each request, and denies it.
#[derive(Clone, Debug, Default)]
struct Recorder(Arc<Mutex<Vec<String>>>);

impl HttpConnector for Recorder {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for Recorder {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let line = format!(
            "{} {:?} {:?}",
            request.uri(),
            request.headers().get("authorization").map(|it| it.to_str()),
            request.headers()
        );
        self.0.lock().unwrap().push(line);
        Ok(http::Response::builder()
            .status(403)
            .body(String::new().into())
            .unwrap())
    }
}

fn location(url: &str, credentials: Credentials) -> Location {
    let access = Access {
        credentials: Some(credentials),
        ..Access::default()
    };
    Location::new(url, access).unwrap()
}

fn entries(pairs: &[(&str, &str)]) -> Credentials {
    Credentials::Entries(
        pairs
            .iter()
            .map(|(name, it)| ((*name).into(), (*it).into()))
            .collect(),
    )
}

/// Writes an object, and returns the first request with the error.
fn first_request(location: &Location) -> (String, BucketError) {
    let recorder = Recorder::default();
    let secrets = Secrets::read(location).unwrap();
    let (store, root) = providers::build(location, &secrets, recorder.clone()).unwrap();
    let error = Store {
        store,
        root,
        directory: None,
    }
    .put("object", "x".into())
    .unwrap_err();
    let first = recorder.0.lock().unwrap()[0].clone();
    (first, error)
}

#[test]
fn explicit_credentials_sign_requests_without_a_metadata_lookup() {
    let aws = entries(&[("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "x")]);
    let azure = entries(&[
        ("AZURE_STORAGE_ACCOUNT_NAME", "me"),
        ("AZURE_STORAGE_ACCOUNT_KEY", "eA=="),
    ]);
    let sas = entries(&[
        ("AZURE_STORAGE_ACCOUNT_NAME", "me"),
        ("AZURE_STORAGE_SAS_KEY", "?sig=x"),
    ]);
    for (url, credentials, address, signature) in [
        (
            "s3://b/p",
            aws,
            "https://s3.us-east-1.amazonaws.com/b/p/object",
            "Credential=id/",
        ),
        (
            "az://b/p",
            azure,
            "https://me.blob.core.windows.net/b/p/object",
            "SharedKey me:",
        ),
        (
            "az://b/p",
            sas,
            "https://me.blob.core.windows.net/b/p/object",
            "sig=x",
        ),
    ] {
        let (request, error) = first_request(&location(url, credentials));
        assert!(
            request.starts_with(address) && request.contains(signature),
            "{request}"
        );
        assert!(matches!(error, BucketError::Denied(_)), "{error:?}");
    }
}

#[test]
fn settings_stored_with_credentials_apply_to_bucket_requests() {
    let request =
        |url: &str, file: &str| first_request(&location(url, entries(&[("cloud", file)]))).0;
    let s3 = |more: &str| request("s3://b/p", &format!("access_key=id\nsecret_key=x\n{more}"));
    let hosted = "AWS_ENDPOINT_URL=https://s3.example.com\nAWS_VIRTUAL_HOSTED_STYLE_REQUEST=true";
    for (more, expected) in [
        ("", "x-amz-checksum-sha256"),
        ("AWS_REGION=eu-central-1", "/eu-central-1/s3/"),
        (
            "host_base = s3.example.com",
            "https://s3.example.com/b/p/object",
        ),
        (hosted, "https://b.s3.example.com/p/object"),
        (
            "AWS_SSE_KMS_KEY_ID=key",
            r#""x-amz-server-side-encryption": "aws:kms""#,
        ),
    ] {
        assert!(s3(more).contains(expected), "{more}: {}", s3(more));
    }
    assert!(!s3("AWS_CHECKSUM_ALGORITHM=none").contains("x-amz-checksum"));
    for (file, expected) in [
        (
            "AZURE_STORAGE_ACCOUNT=me\nAZURE_STORAGE_KEY=eA==",
            "me.blob.core.windows.net",
        ),
        (
            "DefaultEndpointsProtocol=https;AccountName=me;AccountKey=eA==;EndpointSuffix=example.com",
            "https://me.blob.example.com/b/p/object",
        ),
    ] {
        assert!(request("az://b/p", file).contains(expected), "{file}");
    }
}

#[test]
fn expired_session_token_is_reported_as_access_denied() {
    let response =
        "status code: 400 Bad Request: <Code>ExpiredToken</Code><Message>expired</Message>";
    let error = object_store::Error::Generic {
        store: "S3",
        source: response.into(),
    };
    assert!(matches!(
        super::bucket::classify(&error),
        BucketError::Denied(_)
    ));
}

#[test]
fn s3_redirect_error_names_the_correct_bucket_region() {
    let problem = |status: u16| {
        let response = http::Response::builder().header("x-amz-bucket-region", "eu-west-1");
        wrong_region(&response.status(status).body(()).unwrap())
    };
    assert!(problem(301).unwrap().contains("in the region eu-west-1"));
    assert_eq!(problem(200), None);
}

#[test]
fn a_missing_credential_is_an_error_before_any_client_is_built() {
    for (url, given, missing) in [
        ("s3://b", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"),
        ("s3://b", "AWS_SECRET_ACCESS_KEY", "AWS_ACCESS_KEY_ID"),
        ("gs://b", "AWS_ACCESS_KEY_ID", "GOOGLE_SERVICE_ACCOUNT_KEY"),
        (
            "az://b",
            "AZURE_STORAGE_ACCOUNT_NAME",
            "AZURE_STORAGE_ACCOUNT_KEY",
        ),
    ] {
        let location = location(url, entries(&[(given, "x"), (missing, " ")]));
        let why = Secrets::read(&location).err().unwrap();
        assert!(why.contains(&format!("has no {missing}")), "{why}");
        let why = Location::new(url, Access::default()).err().unwrap();
        assert!(why.contains("needs credentials"), "{why}");
    }
}

#[test]
fn cloud_metadata_addresses_are_recognized_in_every_notation() {
    for host in [
        "169.254.169.254",
        "[fd00:ec2::254]",
        "[::ffff:169.254.170.2]",
        "[fe80::1]",
        "Metadata.Google.Internal.",
        "100.100.100.200",
    ] {
        assert!(is_metadata_host(host), "{host}");
    }
    for host in ["127.0.0.1", "10.0.0.1", "[fd00::1]", "metadata.example.com"] {
        assert!(!is_metadata_host(host), "{host}");
    }
}

#[test]
fn credentials_are_read_from_common_file_formats() {
    let dir = tempfile::tempdir().unwrap();
    let read =
        |path: &std::path::Path| Secrets::read(&location("s3://b", Credentials::Path(path.into())));
    let values = |path: &std::path::Path| {
        Vec::from_iter(read(path).unwrap().entries.unwrap().values.into_values())
    };
    let file = dir.path().join("file");
    for text in [
        "AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=a/b=",
        "\u{feff}export AWS_ACCESS_KEY_ID='id'\r\nexport AWS_SECRET_ACCESS_KEY=\"a/b=\" # May\r\n",
        "[default]\n# aws_access_key_id = old\naws_access_key_id = id\naws_secret_access_key = a/b=\n",
        "[other]\naws_access_key_id=no\n[default]\naccess_key = id\nsecret_key = a/b=\n[last]\nregion=x",
        "[default]\naccess_key = id\nkms_key = \nsecret_key = a/b=\nserver_side_encryption = False",
        "AWSAccessKeyId=id\r\nAWSSecretKey=a/b=",
        "[remote]\ntype = s3\naccess_key_id = id\nsecret_access_key = a/b=",
        "\u{feff}User name,Access key ID,Secret access key\r\nada,id,a/b=\r\n",
        r#"{"AccessKey": {"UserName": "ada", "AccessKeyId": "id", "SecretAccessKey": "a/b="}}"#,
        r#"{"url": "http://console", "accessKey": "id", "secretKey": "a/b=", "api": "s3v4"}"#,
        "$Env:AWS_ACCESS_KEY_ID=\"id\"\r\n$Env:AWS_SECRET_ACCESS_KEY=\"a/b=\"\r\n",
        "SET AWS_ACCESS_KEY_ID=id\r\nset \"AWS_SECRET_ACCESS_KEY=a/b=\"\r\n",
        "export AWS_ACCESS_KEY_ID=id;\nexport AWS_SECRET_ACCESS_KEY=a/b=;",
        "AWS_ACCESS_KEY_ID: id\nAWS_SECRET_ACCESS_KEY: 'a/b='",
    ] {
        std::fs::write(&file, text).unwrap();
        assert_eq!(values(&file), ["id", "a/b="], "{text}");
    }
    std::fs::write(dir.path().join("AWS_ACCESS_KEY_ID"), "id\n").unwrap();
    std::fs::write(dir.path().join("AWS_SECRET_ACCESS_KEY"), "a/b=").unwrap();
    assert_eq!(values(dir.path()), ["id", "a/b="]);
    for (text, why) in [
        ("[a]\n[b]", "several profiles"),
        (
            "AWS_ACCESS_KEY_ID=é\nAWS_SECRET_ACCESS_KEY=x",
            "special character",
        ),
    ] {
        std::fs::write(&file, text).unwrap();
        assert!(read(&file).err().unwrap().contains(why), "{text}");
    }
}

#[test]
fn urls_are_normalized_or_rejected_without_repeating_a_secret() {
    let kept = location("S3://b//p/./kept/one/", Credentials::Ambient);
    assert_eq!(
        (kept.url.as_str(), kept.kept.as_deref()),
        ("s3://b/p", Some("one"))
    );
    for (url, expected) in [
        ("s3://id:secret@b/p", "must not have a user"),
        ("az://b/p?sig=secret", "must not have a user"),
        ("s3:///p", "no valid bucket name"),
        ("s3://b/../p", "no \"..\""),
        ("file://mnt/backup", "three slashes"),
        ("/mnt/backup", "is not supported"),
    ] {
        let why = Location::new(url, Access::default()).err().unwrap();
        assert!(why.contains(expected) && !why.contains("secret"), "{why}");
    }
}
