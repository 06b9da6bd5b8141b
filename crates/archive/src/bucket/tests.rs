//! Requests to the test server, with its faults.

use std::assert_matches;
use std::io;
use std::time::Duration;

use object_store::client::{HttpError, HttpErrorKind, HttpRequestBody, HttpService};

use super::client::Connector;
use super::*;
use crate::testing::{Effect, Fault, S3Server};

const STEP: Name = Name::Step(1);

#[tokio::test]
async fn objects_are_written_read_and_listed() {
    let server = S3Server::start();
    let bucket = server.bucket("some/prefix");
    assert_eq!(bucket.get(STEP).await.unwrap(), None);
    for number in (0..20).rev() {
        let created = bucket.create(Name::Step(number), "step".into()).await.unwrap();
        assert_eq!(created, Creation::Stored);
    }
    bucket.put(Name::Log, "log".into()).await.unwrap();
    assert_eq!(bucket.get(STEP).await.unwrap().unwrap(), "step");
    assert_eq!(bucket.get_range(STEP, 1..3).await.unwrap(), "te");
    assert_eq!(bucket.size(STEP).await.unwrap(), Some(4));
    let listed: Vec<_> = (5..20).map(|number| (Name::Step(number), 4)).collect();
    assert_eq!(bucket.list(Name::Step(5)).await.unwrap(), listed);
    assert_eq!(bucket.list(Name::Step(0)).await.unwrap().len(), 20);
    assert_eq!(bucket.list(Name::Cut(0)).await.unwrap(), []);
    assert!(server.names().contains(&"some/prefix/steps/0000000000000001".to_owned()));
}

#[tokio::test]
async fn a_taken_name_is_not_overwritten() {
    let server = S3Server::start();
    let bucket = server.bucket("a");
    assert_eq!(bucket.create(STEP, "one".into()).await.unwrap(), Creation::Stored);
    let taken = Creation::Taken("one".into());
    assert_eq!(bucket.create(STEP, "other".into()).await.unwrap(), taken);
    assert_eq!(server.object("a/steps/0000000000000001").unwrap(), "one");
}

#[tokio::test]
async fn a_lost_response_is_not_taken_for_another_writer() {
    let server = S3Server::start();
    let bucket = server.bucket("a");
    let effects = [
        Effect::RefuseAfterwards(500, "InternalError"),
        Effect::CutAfterwards,
        Effect::Refuse(503, "SlowDown"),
        // The store deletes an object of that name, so nothing is stored.
        Effect::Refuse(409, "ConditionalRequestConflict"),
        Effect::Cut,
        Effect::Delay(Duration::from_millis(50)),
    ];
    for (number, effect) in (0..).zip(effects) {
        server.inject(Fault::new("PUT", 1, effect));
        let name = Name::Step(number);
        let created = bucket.create(name, "mine".into()).await.unwrap();
        assert_eq!(created, Creation::Stored, "{effect:?}");
        assert_eq!(bucket.get(name).await.unwrap().unwrap(), "mine", "{effect:?}");
    }
}

#[tokio::test]
async fn a_store_that_does_not_answer_is_a_passing_error() {
    let server = S3Server::start();
    let bucket = server.bucket("a");
    server.inject(Fault::new("GET", 1_000, Effect::Refuse(503, "SlowDown")));
    let error = bucket.get(STEP).await.unwrap_err();
    assert!(error.is_passing(), "{error}");
    assert!(error.to_string().contains("SlowDown"), "{error}");
}

#[tokio::test]
async fn the_404_of_a_proxy_is_a_passing_error() {
    let server = S3Server::start();
    let bucket = server.bucket("a");
    bucket.put(STEP, "step".into()).await.unwrap();
    server.inject(Fault::new("", 1_000, Effect::NoRoute));
    for result in [
        bucket.get(STEP).await.map(drop),
        bucket.get_range(STEP, 0..1).await.map(drop),
        bucket.size(STEP).await.map(drop),
        bucket.list(STEP).await.map(drop),
        bucket.put(STEP, "step".into()).await,
        bucket.create(Name::Step(2), "step".into()).await.map(drop),
        bucket.delete(&[STEP]).await,
    ] {
        let error = result.unwrap_err();
        assert!(error.is_passing() && matches!(error.cause, Cause::NoRoute), "{error:?}");
    }
    server.heal();
    let error = bucket.get_range(Name::Step(2), 0..1).await.unwrap_err();
    assert_matches!(error.cause, Cause::Missing, "{error:?}");
}

#[tokio::test]
async fn a_store_need_not_mark_its_404_to_head() {
    let server = S3Server::start();
    let bucket = server.bucket("a");
    bucket.put(STEP, "step".into()).await.unwrap();
    server.inject(Fault::new("HEAD", 2, Effect::NoRoute));
    assert_eq!(bucket.size(STEP).await.unwrap(), Some(4));
    assert_eq!(bucket.size(Name::Step(2)).await.unwrap(), None);
}

#[tokio::test]
async fn refusals_say_what_to_change() {
    let server = S3Server::start();
    let bucket = server.bucket("a");
    for (status, code, advice) in [
        (404, "NoSuchBucket", "create it"),
        (301, "PermanentRedirect", "AWS_REGION=eu-test-1"),
        (403, "RequestTimeTooSkewed", "Correct the time"),
        (400, "ExpiredToken", "Get new ones"),
        (403, "SignatureDoesNotMatch", "Check the key"),
        (403, "AccessDenied", "permissions"),
    ] {
        for request in ["GET", "PUT"] {
            server.inject(Fault::new(request, 1, Effect::Refuse(status, code)));
            let error = match request {
                "GET" => bucket.get(STEP).await.map(drop),
                _ => bucket.create(STEP, Bytes::new()).await.map(drop),
            };
            let error = error.unwrap_err();
            assert!(!error.is_passing(), "{error:?}");
            assert!(error.to_string().contains(advice), "{error}");
        }
    }
}

#[tokio::test]
async fn missing_credentials_are_an_error_of_their_own() {
    // Nothing listens at the address of the service for credentials.
    let store = AmazonS3Builder::new()
        .with_bucket_name("bucket")
        .with_endpoint("http://127.0.0.1:1")
        .with_metadata_endpoint("http://127.0.0.1:1");
    let bucket = Bucket::s3(store, Path::default(), RetryConfig::default()).unwrap();
    let error = bucket.get(STEP).await.unwrap_err();
    assert_matches!(error.cause, Cause::Refused(Refusal::NoCredentials), "{error:?}");
}

struct File(Bytes);

impl UploadSource for File {
    fn length(&self) -> u64 {
        self.0.len() as u64
    }

    fn read(&self, offset: u64, length: usize) -> io::Result<Bytes> {
        Ok(self.0.slice(offset as usize..offset as usize + length))
    }
}

#[tokio::test]
async fn large_files_are_uploaded_in_parts() {
    let server = S3Server::start();
    let bucket = server.bucket("a");
    for length in [0, 100, PART_BYTES, 2 * PART_BYTES + 1] {
        let content: Bytes = (0..length).map(|at| (at / 1_000) as u8).collect::<Vec<_>>().into();
        server.inject(Fault::new("PUT", 1, Effect::Refuse(500, "InternalError")));
        let mut stored = 0;
        let file = Arc::new(File(content.clone()));
        let checksum = bucket.upload(Name::Keys(1), file, |bytes| stored += bytes).await.unwrap();
        assert_eq!((checksum, stored), (crate::format::checksum(&content), length));
        assert!(bucket.get(Name::Keys(1)).await.unwrap() == Some(content));
    }
}

#[tokio::test]
async fn a_failed_part_is_sent_again_alone_unless_it_is_refused() {
    let server = S3Server::start();
    let store = AmazonS3Builder::new().with_bucket_name("bucket");
    let settings = server.environment().into_iter();
    let settings =
        settings.filter_map(|(name, value)| Some((name.to_lowercase().parse().ok()?, value)));
    let store = settings.fold(store, |store, (key, value)| store.with_config(key, value));
    let store = store.with_metadata_endpoint("http://127.0.0.1:1");
    let once = RetryConfig { max_retries: 0, ..RetryConfig::default() };
    let bucket = Bucket::s3(store, Path::default(), once).unwrap();
    let content = Bytes::from(vec![7; PART_BYTES as usize + 1]);
    let upload = || bucket.upload(Name::Keys(1), Arc::new(File(content.clone())), drop);
    server.inject(Fault::new("PUT", 1, Effect::Refuse(503, "SlowDown")));
    server.inject(Fault::new("PUT", 1, Effect::Cut));
    upload().await.unwrap();
    assert_eq!(
        server.take_requests().iter().filter(|request| request.starts_with("PUT")).count(),
        4
    );
    assert!(bucket.get(Name::Keys(1)).await.unwrap() == Some(content.clone()));
    server.inject(Fault::new("PUT", 1, Effect::Refuse(403, "AccessDenied")));
    assert_matches!(upload().await.unwrap_err().cause, Cause::Refused(_));
}

#[test]
fn only_plain_urls_are_opened() {
    for url in ["s3://", "s3:///a", "s3://a/b?c=d", "http://a/b", "file://host/a", "s3://u:p@a/b"] {
        let error = Bucket::open(url, RetryConfig::default()).unwrap_err();
        assert!(error.to_string().contains("expected s3://BUCKET/PREFIX"), "{error}");
    }
    assert!(!Bucket::is_url("/some/dir") && !Bucket::is_url("http://localhost:4438"));
}

/// A client whose service for credentials is the test server.
fn with_role(server: &S3Server) -> Bucket {
    let endpoint = server.environment().remove(0).1;
    let store = AmazonS3Builder::new().with_bucket_name("bucket").with_endpoint(&endpoint);
    let once = RetryConfig { max_retries: 0, ..RetryConfig::default() };
    Bucket::s3(store.with_metadata_endpoint(endpoint), Path::default(), once).unwrap()
}

#[tokio::test]
async fn a_busy_service_for_credentials_is_not_taken_for_a_missing_one() {
    let server = S3Server::start();
    for (status, is_passing) in [(429, true), (500, true), (503, true), (404, false), (403, false)]
    {
        server.inject(Fault::new("/latest/api/token", 1, Effect::Refuse(status, "Any")));
        let error = with_role(&server).get(STEP).await.unwrap_err();
        assert_eq!(error.is_passing(), is_passing, "{status}: {error}");
    }
}

/// Asks a service for credentials at a path, and returns the status that the library sees.
async fn ask(connector: &Connector, service: &str, path: &str) -> Result<u16, HttpError> {
    let request = http::Request::get(format!("{service}{path}")).body(HttpRequestBody::empty());
    Ok(connector.call(request.unwrap()).await?.status().as_u16())
}

#[tokio::test]
async fn a_service_for_credentials_that_restarts_is_asked_again() {
    let server = S3Server::start();
    let service = server.environment().remove(0).1;
    let connector = Connector::new().unwrap();
    for status in [404, 410] {
        server.inject(Fault::new("/metadata/", 1, Effect::Refuse(status, "Any")));
        let seen = ask(&connector, &service, "/metadata/identity/oauth2/token").await;
        assert_eq!(seen.unwrap(), 503, "{status}");
    }

    let away = format!("http://{}", streamkeeper_testkit::rig::address());
    let failure = async || ask(&connector, &away, "/latest/api/token").await.unwrap_err().kind();
    assert_eq!(failure().await, HttpErrorKind::Unknown, "the library does not repeat it");
    server.inject(Fault::new("/latest/", 1, Effect::Refuse(200, "Any")));
    assert_eq!(ask(&connector, &service, "/latest/api/token").await.unwrap(), 200);
    assert_eq!(failure().await, HttpErrorKind::Connect, "the library repeats it");
}

#[tokio::test]
async fn an_upload_survives_a_request_timeout_and_a_lost_completion() {
    let server = S3Server::start();
    let bucket = server.bucket("a");
    for (number, length) in [(1, 100), (2, PART_BYTES as usize + 1)] {
        let content = Bytes::from(vec![7; length]);
        server.inject(Fault::new("PUT", 1, Effect::Refuse(400, "RequestTimeout")));
        bucket.upload(Name::Keys(number), Arc::new(File(content.clone())), drop).await.unwrap();
        assert!(bucket.get(Name::Keys(number)).await.unwrap() == Some(content));
    }

    let file = Arc::new(File(Bytes::from(vec![7; PART_BYTES as usize + 1])));
    for (number, effect, is_stored) in [
        (3, Effect::RefuseAfterwards(404, "NoSuchUpload"), true),
        (4, Effect::Refuse(404, "NoSuchUpload"), false),
    ] {
        // The first POST begins the upload, and the second completes it.
        server.inject(Fault::new("POST", 1, Effect::Delay(Duration::ZERO)));
        server.inject(Fault::new("POST", 1, effect));
        let uploaded = bucket.upload(Name::Keys(number), file.clone(), drop).await;
        assert_eq!(uploaded.is_ok(), is_stored, "{uploaded:?}");
    }
}

#[tokio::test]
async fn an_upload_may_take_minutes() {
    let server = S3Server::start();
    let bucket = server.bucket("a");
    server.inject(Fault::new("PUT", 1, Effect::Hang));
    let slow_link = async {
        while server.names().is_empty() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        // The time of this part if four share 4 Mbit/s.
        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(140)).await;
        tokio::time::resume();
        tokio::time::sleep(Duration::from_millis(300)).await;
    };
    tokio::select! {
        biased;
        put = bucket.put(STEP, vec![0; PART_BYTES as usize].into()) => panic!("{put:?}"),
        () = slow_link => assert_eq!(server.take_requests().len(), 1),
    }
}

#[tokio::test]
async fn a_directory_is_private_and_keeps_no_unfinished_upload() {
    use std::os::unix::fs::PermissionsExt;
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().join("archive");
    let bucket =
        Bucket::open(&format!("file://{}", root.display()), RetryConfig::default()).unwrap();
    bucket.put(STEP, "of an earlier version".into()).await.unwrap();
    bucket.make_private().await;
    for folder in ["steps", "keys", "filed", "journal"] {
        assert_eq!(root.join(folder).metadata().unwrap().permissions().mode() & 0o007, 0);
    }
    let of_users = ["keys/customer #2.key", "filed/name#1", "steps/1#1"].map(String::from);
    let of_users = [of_users, ["#", "#1.bak", "#1#1"].map(|end| format!("{STEP}{end}"))].concat();
    for file in &of_users {
        std::fs::write(root.join(file), "mine").unwrap();
    }
    let unfinished = root.join(format!("{STEP}#12"));
    std::fs::write(&unfinished, "erased").unwrap();
    bucket.remove_unfinished(Duration::from_secs(3600)).await;
    assert!(unfinished.exists(), "it may still be written");
    bucket.remove_unfinished(Duration::ZERO).await;
    assert!(!unfinished.exists() && bucket.size(STEP).await.unwrap().is_some());
    assert!(of_users.iter().all(|file| root.join(file).exists()));
}
