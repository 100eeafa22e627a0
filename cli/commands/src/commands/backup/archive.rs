//! Opens a backup archive for the commands that read one, and runs their long work.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use indicatif::ProgressBar;
use quorate_api::client::KeyRange;
use quorate_backup::restore::{self, Observer, Restored};
use quorate_backup::store::Location;
use quorate_backup::{Error, Opener, Scratch, Selector, Target};
use quorate_node::config::Backup;

use crate::commands::keys::changes::Scan;
use crate::failure::Failure;
use crate::input::past::When;
use crate::interrupt::{self, Stoppable};
use crate::output::progress;
use crate::output::text::printable;

/// How to access an archive. A member has the same flags.
#[derive(Args, Clone, Debug, Default, PartialEq, Eq)]
#[command(next_help_heading = "Archive options")]
pub struct AccessArgs {
    /// The URL of a compatible server, instead of the cloud provider's.
    #[arg(
        long,
        value_name = "URL",
        env = "QUORATE_BACKUP_ENDPOINT",
        hide_env_values = true
    )]
    backup_endpoint: Option<String>,
    /// The S3 region [default: us-east-1].
    #[arg(
        long,
        value_name = "REGION",
        env = "QUORATE_BACKUP_REGION",
        hide_env_values = true
    )]
    backup_region: Option<String>,
    /// The CA that verifies the bucket's server, in addition to the system's.
    #[arg(
        long,
        value_name = "FILE",
        env = "QUORATE_BACKUP_CA_FILE",
        hide_env_values = true
    )]
    backup_ca_file: Option<PathBuf>,
    /// A file of NAME=VALUE lines, a provider's credentials file, or a directory with one file per
    /// name.
    #[arg(
        long,
        value_name = "PATH",
        env = "QUORATE_BACKUP_CREDENTIALS",
        hide_env_values = true
    )]
    backup_credentials: Option<PathBuf>,
    /// Use the credentials of the environment, such as AWS_ACCESS_KEY_ID or a workload identity.
    #[arg(long)]
    backup_ambient_credentials: bool,
    /// The keys of an encrypted archive, one per line.
    #[arg(
        long,
        value_name = "FILE",
        env = "QUORATE_BACKUP_KEY_FILE",
        hide_env_values = true
    )]
    backup_key_file: Option<PathBuf>,
}

impl AccessArgs {
    /// Checks the settings for `url`, which may also be the path of a directory.
    pub fn opener(&self, url: &str) -> Result<Opener, Failure> {
        Ok(patient(self.location(url, false)?))
    }

    /// Returns the archive's location. `may_be_gone` accepts a missing directory, for a standby.
    pub fn location(&self, url: &str, may_be_gone: bool) -> Result<Location, Failure> {
        let url = match url.contains("://") {
            true => url.to_owned(),
            false => {
                let path = Path::new(url);
                let path = path.canonicalize().or_else(|error| {
                    let path = std::path::absolute(path)
                        .ok()
                        .filter(|_| may_be_gone)
                        .ok_or(error)?;
                    let parent = path.parent().and_then(|it| it.canonicalize().ok());
                    let inside = parent
                        .zip(path.file_name())
                        .map(|(parent, name)| parent.join(name));
                    std::io::Result::Ok(inside.unwrap_or(path))
                });
                let path = path.map_err(|error| Failure::usage(format!("cannot open the archive {url}: {error}. Give a directory, or a URL such as s3://BUCKET/PATH.")))?;
                format!("file://{}", path.display())
            }
        };
        let mut settings = Backup {
            key_file: self.backup_key_file.clone(),
            ..Backup::default()
        };
        // Ignore bucket options for a local archive, since they may come from the environment.
        if !url.starts_with("file:") {
            settings.endpoint.clone_from(&self.backup_endpoint);
            settings.region.clone_from(&self.backup_region);
            settings.ca_file.clone_from(&self.backup_ca_file);
            settings.credentials.clone_from(&self.backup_credentials);
            settings.ambient_credentials = self.backup_ambient_credentials;
        }
        let location = Location::of(&Backup { url, ..settings });
        location.map_err(|why| Failure::usage(format!("{why}.")))
    }
}

/// Returns a function that opens the backup archive and retries failed downloads for five minutes.
pub fn patient(location: Location) -> Opener {
    let opener = location.opener();
    Arc::new(move || {
        let mut archive = opener()?;
        archive.on_retry = Some(|error| {
            eprintln!(
                "Warning: {}. Retrying for five minutes.",
                printable(&error.to_string())
            );
        });
        Ok(archive)
    })
}

/// The options of a command that can read the past from an archive instead of the cluster.
#[derive(Args, Debug)]
#[command(next_help_heading = "Archive options")]
pub struct ArchiveArgs {
    /// Read the earlier state from this backup archive. It is restored in $TMPDIR.
    #[arg(long, value_name = "URL")]
    archive: Option<String>,
    /// The start of the timeline's name, if several timelines have that point.
    #[arg(long, value_name = "NAME", requires = "archive")]
    timeline: Option<String>,
    #[command(flatten)]
    access: AccessArgs,
}

impl ArchiveArgs {
    /// Returns whether `--archive` names a whole archive, and not a single named snapshot in it.
    pub fn has_many_points(&self) -> bool {
        let parent = |url: &String| {
            Path::new(url)
                .parent()
                .is_some_and(|parent| parent.ends_with("kept"))
        };
        self.archive.as_ref().is_some_and(|url| !parent(url))
    }

    pub fn is_given(&self) -> bool {
        self.archive.is_some()
    }

    /// Restores the backup archive and returns its keys in `range`, or `None` without `--archive`.
    pub async fn scan(
        &self,
        range: &KeyRange,
        when: Option<When>,
    ) -> Result<Option<Scan>, Failure> {
        let Some(url) = &self.archive else {
            return Ok(None);
        };
        let opener = self.access.opener(url)?;
        let wanted = selector(when, self.timeline.clone());
        let (scratch, restored) = work("Restoring", move |observer| {
            let scratch = scratch()?;
            let restored = restore::restore(&opener()?, &wanted, scratch.destination(), observer)?;
            Ok((scratch, restored))
        })
        .await?;
        describe("Read", &restored);
        let revision = restored.point.revision.cast_signed();
        Scan::of_archive(scratch, range, revision).map(Some)
    }
}

pub fn selector(when: Option<When>, timeline: Option<String>) -> Selector {
    let target = match when {
        None => Target::End,
        Some(When::Revision(revision) | When::Unchecked(revision)) => {
            Target::Revision(revision.cast_unsigned())
        }
        Some(When::Moment(moment)) => Target::Time(moment.unix_ms(now_ms())),
    };
    let now_ms = Some(now_ms());
    Selector {
        target,
        timeline,
        now_ms,
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "an age counts from this machine's time"
)]
pub fn now_ms() -> u64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    since.map_or(0, |elapsed| {
        u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX)
    })
}

/// Prints the restored revision and its source on standard error.
pub fn describe(verb: &str, restored: &Restored) {
    match restored.timeline {
        Some(timeline) => eprintln!("{verb} {} of timeline {timeline}.", restored.point),
        None => eprintln!("{verb} the kept snapshot of {}.", restored.point),
    }
    if let Some(warning) = &restored.warning {
        eprintln!("Warning: {warning}.");
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error {
            Error::Setting(_) => Self::usage(format!("{error}.")),
            _ => Self::refused(format!("{error}.")),
        }
    }
}

/// Creates a temporary directory that an interrupt deletes too.
pub fn scratch() -> Result<Scratch, Error> {
    Scratch::new().inspect(|scratch| interrupt::remove_on_exit(scratch.path()))
}

pub fn check_interrupt() -> Result<(), Error> {
    (!interrupt::is_requested())
        .then_some(())
        .ok_or(Error::Interrupted)
}

/// Runs a blocking `job` on another thread. The job must call [`check_interrupt`] regularly.
pub async fn blocking<T: Send + 'static>(
    job: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Failure> {
    let stoppable = Stoppable::begin()?;
    let result = tokio::task::spawn_blocking(job).await;
    drop(stoppable);
    check_interrupt()?;
    Ok(result.map_err(|error| Failure::refused(error.to_string()))??)
}

/// Like [`blocking`], with a progress bar that counts bytes.
pub async fn work<T: Send + 'static>(
    action: &'static str,
    job: impl FnOnce(Observer<'_>) -> Result<T, Error> + Send + 'static,
) -> Result<T, Failure> {
    blocking(move || {
        let mut bar = progress::spinner("Listing the archive");
        job(&mut |done, total| {
            show(&mut bar, action, done, total);
            check_interrupt()
        })
    })
    .await
}

fn show(bar: &mut ProgressBar, action: &str, done: u64, total: u64) {
    if bar.length() != Some(total) || done < bar.position() {
        bar.finish_and_clear();
        *bar = progress::bytes(action, total).with_position(done);
        bar.set_length(total);
    }
    bar.set_position(done);
}
