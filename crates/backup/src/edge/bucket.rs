//! A directory or a prefix in S3, through `object_store`.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fencepost_client::web::reqwest::Url;
use futures_util::TryStreamExt;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{
    BackoffConfig, ClientConfigKey, Error as Failure, GetOptions, ObjectStore, ObjectStoreExt, PutMode,
    RetryConfig,
};

use super::http::{Connector, is_true};
use crate::error::{Error, Result};
use crate::format::{OBJECTS, POINTS, number_of};
use crate::world::{Bucket, Pending};

/// How long one call is retried. A writer begins its round again after that, and a reader has nothing else to do.
const WRITER_RETRIES: Duration = Duration::from_secs(10);
const READER_RETRIES: Duration = Duration::from_secs(60);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

struct Objects {
    store: Arc<dyn ObjectStore>,
    /// Set unless it is S3.
    directory: Option<PathBuf>,
}

/// `location` is a path, or `s3://BUCKET/PREFIX`. A directory is created only for one who `writes`.
pub fn open_bucket(location: &str, writes: bool) -> Result<Rc<dyn Bucket>> {
    let opened = match location.split_once("://") {
        Some(("s3", rest)) => s3(rest, writes),
        Some(_) => Err("it is neither a path nor s3://BUCKET/PREFIX".into()),
        None => directory(location.into(), writes),
    };
    Ok(Rc::new(opened.map_err(|why| Error::Unusable(format!("cannot open the store {location}: {why}")))?))
}

type Opened = std::result::Result<Objects, Box<dyn std::error::Error>>;

fn directory(path: PathBuf, writes: bool) -> Opened {
    if writes {
        // A store has all records and secrets.
        for folder in [POINTS, OBJECTS] {
            create_private(&path.join(folder))?;
        }
    }
    fs::read_dir(&path)?;
    let store = Arc::new(LocalFileSystem::new_with_prefix(&path)?.with_fsync(true));
    Ok(Objects { store, directory: Some(path) })
}

/// Creates a directory and its missing parents durably, for this user alone.
pub(super) fn create_private(path: &std::path::Path) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let missing = path.ancestors().take_while(|path| !path.exists()).count();
    DirBuilder::new().recursive(true).mode(0o700).create(&path)?;
    path.ancestors().skip(1).take(missing).try_for_each(|parent| File::open(parent)?.sync_all())
}

fn s3(bucket_and_prefix: &str, writes: bool) -> Opened {
    let (bucket, prefix) = bucket_and_prefix.split_once('/').unwrap_or((bucket_and_prefix, ""));
    if bucket.is_empty() || !bucket.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
    {
        return Err("the name of its bucket is invalid".into());
    }
    let builder = AmazonS3Builder::from_env();
    check_variables(&|key| builder.get_config_value(&key), std::env::var("AWS_EC2_METADATA_DISABLED").ok())?;
    let retries = RetryConfig {
        backoff: BackoffConfig { max_backoff: BACKOFF_MAX, ..BackoffConfig::default() },
        max_retries: 1_000,
        retry_timeout: if writes { WRITER_RETRIES } else { READER_RETRIES },
    };
    let store =
        builder.with_bucket_name(bucket).with_retry(retries).with_http_connector(Connector).build()?;
    Ok(Objects { store: Arc::new(PrefixStore::new(store, Path::parse(prefix)?)), directory: None })
}

fn check_variables(
    value: &dyn Fn(Key) -> Option<String>,
    metadata_disabled: Option<String>,
) -> std::result::Result<(), &'static str> {
    let has = |key| value(key).is_some();
    let has_credentials = has(Key::AccessKeyId)
        || has(Key::ContainerCredentialsRelativeUri)
        || (has(Key::WebIdentityTokenFile) && has(Key::RoleArn))
        || (has(Key::ContainerCredentialsFullUri) && has(Key::ContainerAuthorizationTokenFile));
    // `object_store` would ask the machine's metadata service all the same.
    if !has_credentials && metadata_disabled.is_some_and(|text| is_true(&text)) {
        return Err(
            "it needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, because AWS_EC2_METADATA_DISABLED is set",
        );
    }
    // These become headers, and a file with Windows line ends leaves a carriage return in each.
    let texts =
        [Key::AccessKeyId, Key::SecretAccessKey, Key::Token, Key::Region, Key::Endpoint, Key::S3Endpoint];
    if texts.into_iter().filter_map(value).any(|text| text.chars().any(char::is_control)) {
        return Err("an AWS_ variable has a line break or another control character");
    }
    let Some(endpoint) = value(Key::S3Endpoint).or_else(|| value(Key::Endpoint)) else { return Ok(()) };
    let allows_http = value(Key::Client(ClientConfigKey::AllowHttp)).is_some_and(|text| is_true(&text));
    match Url::parse(&endpoint).as_ref().map(Url::scheme) {
        Ok("http") if !allows_http => {
            Err("AWS_ENDPOINT_URL has no TLS; set AWS_ALLOW_HTTP=true to send all records in the clear")
        }
        Ok("http" | "https") if !endpoint.contains(' ') => Ok(()),
        Ok(_) | Err(_) => Err("AWS_ENDPOINT_URL is not of the form https://HOST:PORT"),
    }
}

impl Objects {
    /// Runs the call as a task of its own, so that it goes on while the caller fetches.
    fn spawn<T, F>(
        &self,
        verb: &str,
        name: &str,
        call: impl FnOnce(Arc<dyn ObjectStore>, Path) -> F,
    ) -> Pending<T>
    where
        T: Send + 'static,
        F: Future<Output = object_store::Result<T>> + Send + 'static,
    {
        // A write would create it again, perhaps where its disk should be mounted.
        if let Some(path) = self.directory.as_ref().filter(|path| !path.is_dir()) {
            return Box::pin(std::future::ready(Err(Error::Outage(format!(
                "the store {} is gone",
                path.display()
            )))));
        }
        let task = tokio::spawn(call(Arc::clone(&self.store), name.into()));
        let (what, is_remote) = (format!("cannot {verb} {name} in the store"), self.directory.is_none());
        Box::pin(async move {
            match task.await.map_err(Failure::from).flatten() {
                Ok(result) => Ok(result),
                Err(error @ Failure::Generic { .. }) if is_remote => {
                    Err(Error::Outage(format!("{what}: {error}")))
                }
                Err(Failure::Generic { source, .. }) => Err(Error::Store(format!("{what}: {source}"))),
                Err(error) => Err(Error::Store(format!("{what}: {error}"))),
            }
        })
    }
}

impl Bucket for Objects {
    fn create(&self, name: &str, content: Bytes) -> Pending<bool> {
        self.spawn("write", name, |store, path| async move {
            match store.put_opts(&path, content.into(), PutMode::Create.into()).await {
                Err(Failure::AlreadyExists { .. }) => Ok(false),
                put => put.map(|_| true),
            }
        })
    }

    fn read(&self, name: &str, range: Option<Range<u64>>) -> Pending<Option<Bytes>> {
        self.spawn("read", name, |store, path| async move {
            let start = range.as_ref().map_or(0, |range| range.start);
            match store.get_opts(&path, GetOptions::new().with_range(range)).await {
                Ok(found) => found.bytes().await.map(Some),
                Err(Failure::NotFound { .. }) => Ok(None),
                // A range beyond the end is an error of the store, but damage to us.
                Err(_) if store.head(&path).await.is_ok_and(|found| found.size <= start) => {
                    Ok(Some(Bytes::new()))
                }
                Err(error) => Err(error),
            }
        })
    }

    fn list(&self, folder: &str, after: &str) -> Pending<Vec<(String, u64)>> {
        let after = Path::from(after);
        self.spawn("list", folder, |store, folder| async move {
            let found = store.list_with_offset(Some(&folder), &after);
            found.map_ok(|object| (object.location.into(), object.size)).try_collect().await
        })
    }

    fn delete(&self, name: &str) -> Pending<()> {
        self.spawn("delete", name, |store, path| async move {
            match store.delete(&path).await {
                Err(Failure::NotFound { .. }) => Ok(()),
                deleted => deleted,
            }
        })
    }

    /// `object_store` writes a file as `NAME#N` first, and lists no such name.
    fn sweep(&self, folder: &str, before: &str) -> Pending<()> {
        let sweep = |directory: &PathBuf| {
            for file in fs::read_dir(directory.join(folder))? {
                let name = format!("{folder}/{}", file?.file_name().display());
                if name.split_once('#').is_some_and(|(name, _)| name < before && number_of(name).is_some()) {
                    fs::remove_file(directory.join(name))?;
                }
            }
            Ok(())
        };
        let swept: io::Result<()> = self.directory.iter().try_for_each(sweep);
        Box::pin(std::future::ready(
            swept.map_err(|error| Error::Store(format!("cannot clear up {folder}: {error}"))),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_that_cannot_work_are_refused_by_name() {
        let refusal = |given: &[(Key, &str)]| {
            let value = |key| given.iter().find(|(known, _)| *known == key).map(|(_, text)| text.to_string());
            check_variables(&value, Some("true".into())).err().unwrap_or_default()
        };
        let (key, plain) = ((Key::AccessKeyId, "id"), (Key::Endpoint, "http://127.0.0.1:1"));
        assert!(refusal(&[]).contains("AWS_EC2_METADATA_DISABLED"));
        assert!(refusal(&[(Key::RoleArn, "role")]).contains("AWS_EC2_METADATA_DISABLED"));
        assert!(refusal(&[key, plain]).contains("AWS_ALLOW_HTTP"));
        assert!(refusal(&[key, (Key::Endpoint, "localhost:9000")]).contains("https://HOST"));
        assert!(refusal(&[(Key::AccessKeyId, "id\r")]).contains("line break"));
        assert_eq!(refusal(&[key, plain, (Key::Client(ClientConfigKey::AllowHttp), "TRUE")]), "");
    }
}
