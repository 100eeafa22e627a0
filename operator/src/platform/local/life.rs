//! The child process of a local member, tracked in a file that outlives the operator.
//!
//! If the operator is killed, its children keep running and the next operator adopts them. It finds
//! them through `life.json`, or by their command line if that file was not written yet. Assumes
//! that only one operator uses the directory (`lock`).
//!
//! Must not know: members, plans.

use std::ffi::OsString;
use std::fs::OpenOptions;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};

use rustix::process::Signal;
use serde::{Deserialize, Serialize};

use crate::ids::{SlotUid, UnixMs, VolumeUid};
use crate::message::shorten;
use crate::observed::Death;

use super::process::Process;
use super::{Error, files};

/// An exit after a run of this length does not count as a consecutive failure.
const STAYED_UP_MS: i64 = 10_000;

/// The time between SIGTERM and SIGKILL. The process needs it to transfer leadership (up to 7 s)
/// and to close its files.
const STOP_GRACE_MS: i64 = 15_000;

/// The most that one gap between checks counts toward the grace period. Checks run several times a
/// second, so a longer gap most likely means that the whole machine was suspended.
const LOOK_MS_MAX: i64 = 1_000;

/// A log that exceeds this size is rotated when a process starts.
const LOG_BYTES_MAX: u64 = 32 << 20;

/// The exit code of a node that rejects its data directory.
const EXIT_DATA_REFUSED: i32 = 4;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Program {
    pub executable: PathBuf,
    pub args: Vec<OsString>,
    pub volume: VolumeUid,
    pub epoch: u64,
    /// The digest of the startup configuration, by which an outdated process is recognized.
    pub revision: String,
}

/// One run of a member's process, as stored in `life.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Life {
    pub uid: SlotUid,
    pub process: Process,
    pub started_at: UnixMs,
    pub volume: VolumeUid,
    /// The epoch that the process was started with, or 0 for none.
    #[serde(default)]
    pub epoch: u64,
    /// The digest of the process's startup configuration, or empty if that is unknown.
    #[serde(default)]
    pub revision: String,
    /// The number of consecutive earlier runs that failed within `STAYED_UP_MS`.
    pub failures_before: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopping_since: Option<UnixMs>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended: Option<End>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct End {
    since: UnixMs,
    failures: u32,
    exit: String,
    data_refused: bool,
}

impl Life {
    pub fn runs(&self) -> bool {
        self.ended.is_none()
    }

    pub fn death(&self) -> Option<Death> {
        let end = self.ended.as_ref()?;
        Some(Death {
            since: end.since,
            failures: end.failures,
            exit: end.exit.clone(),
            data_refused: end.data_refused,
        })
    }
}

#[derive(Debug)]
pub(super) struct Keeper {
    dir: PathBuf,
    life: Option<Life>,
    /// The child handle, if this operator started the process. Without it, the exit status is
    /// unknown.
    child: Option<Child>,
    /// For a stopping process: the time of the last check, and the grace time used by then, in ms.
    grace: Option<(UnixMs, i64)>,
}

impl Keeper {
    /// Adopts the process that the last operator left in a member's directory. An unreadable record
    /// is an error, because a process may still be running and no second one may start.
    pub fn resume(
        dir: PathBuf,
        data_dir: &Path,
        volume: Option<VolumeUid>,
        now: UnixMs,
    ) -> Result<Keeper, Error> {
        let mut keeper = Keeper {
            life: files::read_json(&dir.join("life.json"))?,
            dir,
            child: None,
            grace: None,
        };
        if keeper.life.as_ref().is_some_and(|life| life.process.runs()) {
            return Ok(keeper);
        }
        // The previous operator may have been killed between starting a process and recording it.
        if let (Some(process), Some(volume)) = (of_data_dir(data_dir), volume) {
            let failures_before = keeper.life.as_ref().map_or(0, |life| life.failures_before);
            // Use epoch 0, because the one that the process was started with is unknown.
            keeper.note(Life::begun(process, volume, 0, failures_before, now));
        }
        Ok(keeper)
    }

    pub fn life(&self) -> Option<&Life> {
        self.life.as_ref()
    }

    /// Returns the life unless it has ended.
    pub fn running(&self) -> Option<&Life> {
        self.life.as_ref().filter(|life| life.runs())
    }

    pub fn log_path(&self) -> PathBuf {
        self.dir.join("log")
    }

    /// Starts a process and records it. After an error, no process runs. Call it only while none
    /// runs.
    pub fn start(&mut self, program: &Program, now: UnixMs) -> Result<(), Error> {
        assert!(
            !self.life.as_ref().is_some_and(Life::runs),
            "a process is already running for this ordinal"
        );
        let failures = self.life.as_ref().and_then(|life| life.ended.as_ref());
        let failures_before = failures.map_or(0, |end| end.failures);
        let mut child = self.spawn(program)?;
        let process = Process::of_child(&mut child)
            .inspect_err(|_| {
                // A process that cannot be identified cannot be monitored, so kill it.
                let _ = child.kill();
                let _ = child.wait();
            })
            .map_err(|error| Error::io("cannot inspect", &program.executable, error))?;
        let volume = program.volume.clone();
        self.note(Life {
            revision: program.revision.clone(),
            ..Life::begun(process, volume, program.epoch, failures_before, now)
        });
        self.child = Some(child);
        Ok(())
    }

    /// Detects an exit, and kills a process that exceeds its grace period. Returns whether the
    /// process has just exited.
    pub fn watch(&mut self, now: UnixMs) -> Result<bool, Error> {
        let Some(life) = self.life.as_ref().filter(|life| life.runs()) else {
            return Ok(false);
        };
        let exit = match &mut self.child {
            Some(child) => child.try_wait().ok().flatten().map(Some),
            None => (!life.process.runs()).then_some(None),
        };
        if let Some(status) = exit {
            self.child = None;
            let mut life = life.clone();
            life.ended = Some(self.end(&life, status, now));
            self.note(life);
            return Ok(true);
        }
        if life.stopping_since.is_some() {
            let (looked_at, had_ms) = self.grace.unwrap_or((now, 0));
            let had_ms = had_ms + (now.0 - looked_at.0).clamp(0, LOOK_MS_MAX);
            self.grace = Some((now, had_ms));
            if had_ms >= STOP_GRACE_MS {
                self.signal(Signal::KILL)?;
            }
        }
        Ok(false)
    }

    /// Sends SIGTERM to the process if it has this UID and is not already stopping.
    pub fn stop(&mut self, uid: &SlotUid, now: UnixMs) -> Result<(), Error> {
        let Some(life) = self.running() else {
            return Ok(());
        };
        if life.uid != *uid || life.stopping_since.is_some() {
            return Ok(());
        }
        // Record the stop first, so that the next operator continues to wait and eventually kills
        // it.
        self.note(Life {
            stopping_since: Some(now),
            ..life.clone()
        });
        self.grace = Some((now, 0));
        self.signal(Signal::TERM)
    }

    /// Removes the record of an exited process, as if none had ever been started.
    pub fn forget(&mut self) -> Result<(), Error> {
        if self.life.as_ref().is_some_and(|life| !life.runs()) {
            files::remove(&self.record_path())?;
            self.life = None;
        }
        Ok(())
    }

    fn signal(&self, signal: Signal) -> Result<(), Error> {
        let Some(life) = &self.life else {
            return Ok(());
        };
        life.process
            .signal(signal)
            .map_err(|error| Error::io("cannot signal", &self.dir, error))
    }

    fn spawn(&self, program: &Program) -> Result<Child, Error> {
        files::create_dir(&self.dir)?;
        let path = self.log_path();
        if path
            .metadata()
            .is_ok_and(|metadata| metadata.len() > LOG_BYTES_MAX)
        {
            std::fs::rename(&path, path.with_extension("old"))
                .map_err(|error| Error::io("cannot rotate", &path, error))?;
        }
        let open = || OpenOptions::new().create(true).append(true).open(&path);
        let log = open().map_err(|error| Error::io("cannot open", &path, error))?;
        let errors = open().map_err(|error| Error::io("cannot open", &path, error))?;
        let mut command = Command::new(&program.executable);
        command
            .args(&program.args)
            .stdin(Stdio::null())
            .stdout(log)
            .stderr(errors)
            // Use a separate process group, so that Ctrl-C reaches only the operator, which stops
            // its children gracefully.
            .process_group(0);
        for (name, _) in std::env::vars_os() {
            let text = name.to_string_lossy();
            if text.starts_with("ETCD_") || text.starts_with("QUORATE_") {
                command.env_remove(&name);
            }
        }
        command
            .spawn()
            .map_err(|error| Error::io("cannot start", &program.executable, error))
    }

    fn end(&self, life: &Life, status: Option<ExitStatus>, now: UnixMs) -> End {
        let stayed_up = now >= life.started_at.plus(STAYED_UP_MS);
        let asked = life.stopping_since.is_some();
        let failures = if stayed_up || asked {
            0
        } else {
            life.failures_before.saturating_add(1)
        };
        let mut exit = match status {
            Some(status) => exit_text(status),
            None => "an unknown status (the operator did not observe the exit)".to_owned(),
        };
        let failed = !asked && !status.is_some_and(|status| status.success());
        if failed && let Some(line) = last_line(&self.log_path()) {
            exit.push_str(": ");
            exit.push_str(&line);
        }
        let data_refused = status.and_then(|status| status.code()) == Some(EXIT_DATA_REFUSED);
        End {
            since: now,
            failures,
            exit,
            data_refused,
        }
    }

    /// Records a run in memory and, if possible, on disk. The next operator can also find a process
    /// by its data directory, so a full disk does not prevent starting or stopping one.
    fn note(&mut self, life: Life) {
        if let Err(error) = files::write_json(&self.record_path(), &life) {
            tracing::warn!(%error, "cannot save the state of a member's process");
        }
        self.life = Some(life);
    }

    fn record_path(&self) -> PathBuf {
        self.dir.join("life.json")
    }
}

impl Life {
    fn begun(
        process: Process,
        volume: VolumeUid,
        epoch: u64,
        failures_before: u32,
        now: UnixMs,
    ) -> Life {
        let uid = SlotUid(format!("{}-{}", process.pid, uuid::Uuid::new_v4().simple()));
        Life {
            uid,
            process,
            started_at: now,
            volume,
            epoch,
            revision: String::new(),
            failures_before,
            stopping_since: None,
            ended: None,
        }
    }
}

/// Finds the node that uses a data directory. The flag must match too, because other programs may
/// have the path on their command line.
fn of_data_dir(data_dir: &Path) -> Option<Process> {
    Process::with_arguments(&["--data-dir".as_ref(), data_dir.as_os_str()])
}

fn exit_text(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("exit code {code}"),
        (None, Some(signal)) => format!("killed by signal {signal}"),
        (None, None) => "unknown exit".to_owned(),
    }
}

/// Returns the last line of a log, truncated to fit into a message.
fn last_line(path: &Path) -> Option<String> {
    use std::io::{Read as _, Seek as _, SeekFrom};
    const SHOWN_MAX: usize = 300;
    let mut file = std::fs::File::open(path).ok()?;
    let length = file.metadata().ok()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(4096)))
        .ok()?;
    let mut tail = Vec::new();
    file.take(4096).read_to_end(&mut tail).ok()?;
    let text = String::from_utf8_lossy(&tail);
    let line = text.lines().rev().find(|line| !line.trim().is_empty())?;
    Some(shorten(line.trim(), SHOWN_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: UnixMs = UnixMs(1_000_000);

    /// A temporary member directory whose process is killed when the test ends, even by a panic.
    struct Fixture {
        dir: tempfile::TempDir,
    }

    impl Drop for Fixture {
        fn drop(&mut self) {
            let record = files::read_json::<Life>(&self.dir.path().join("slot/life.json"));
            if let Ok(Some(life)) = record {
                let _ = life.process.signal(Signal::KILL);
            }
        }
    }

    impl Fixture {
        fn new() -> Fixture {
            Fixture {
                dir: tempfile::tempdir().unwrap(),
            }
        }

        fn data_dir(&self) -> PathBuf {
            self.dir.path().join("slot/data")
        }

        fn keeper(&self) -> Keeper {
            let volume = Some(VolumeUid::from("v"));
            Keeper::resume(self.dir.path().join("slot"), &self.data_dir(), volume, NOW).unwrap()
        }

        /// Returns a program that runs a shell script, with `--data-dir` as its `$0`.
        fn program(&self, script: &str) -> Program {
            let args = [
                "-c".into(),
                script.into(),
                "--data-dir".into(),
                self.data_dir().into_os_string(),
            ];
            Program {
                executable: "/bin/sh".into(),
                args: args.to_vec(),
                volume: VolumeUid::from("v"),
                epoch: 1,
                revision: "r".to_owned(),
            }
        }
    }

    fn ended(keeper: &mut Keeper, now: UnixMs) -> Death {
        loop {
            keeper.watch(now).unwrap();
            if let Some(death) = keeper.life().unwrap().death() {
                return death;
            }
            std::thread::yield_now();
        }
    }

    #[test]
    fn exited_process_is_recorded_with_exit_code_and_last_log_line() {
        let fixture = Fixture::new();
        let mut keeper = fixture.keeper();
        assert_eq!(keeper.life(), None);
        keeper
            .start(&fixture.program("echo the port is taken; exit 4"), NOW)
            .unwrap();
        let death = ended(&mut keeper, NOW.plus(5));
        assert_eq!(death.exit, "exit code 4: the port is taken");
        assert!(death.data_refused);
        assert_eq!((death.failures, death.since), (1, NOW.plus(5)));
        keeper.start(&fixture.program("exit 1"), NOW).unwrap();
        assert_eq!(ended(&mut keeper, NOW).failures, 2);
        keeper.start(&fixture.program("exit 1"), NOW).unwrap();
        assert_eq!(ended(&mut keeper, NOW.plus(STAYED_UP_MS)).failures, 0);
    }

    #[test]
    fn next_operator_adopts_running_processes() {
        let fixture = Fixture::new();
        let mut first = fixture.keeper();
        first
            .start(&fixture.program("while :; do sleep 1; done"), NOW)
            .unwrap();
        let life = first.life().unwrap().clone();
        let mut second = fixture.keeper();
        assert_eq!(second.life(), Some(&life));
        second.stop(&life.uid, NOW).unwrap();
        // The process is still a child of `first`, which must therefore reap it.
        ended(&mut first, NOW);
        assert!(!life.process.runs());
    }

    #[test]
    fn unrecorded_process_is_adopted_and_not_started_twice() {
        let fixture = Fixture::new();
        let mut first = fixture.keeper();
        first
            .start(&fixture.program("while :; do sleep 1; done"), NOW)
            .unwrap();
        let process = first.life().unwrap().process.clone();
        std::fs::remove_file(fixture.dir.path().join("slot/life.json")).unwrap();
        let second = fixture.keeper();
        assert_eq!(second.life().map(|life| &life.process), Some(&process));
    }

    #[test]
    fn process_starts_and_stops_when_its_record_cannot_be_written() {
        let fixture = Fixture::new();
        let mut keeper = fixture.keeper();
        // A directory in place of the temporary file makes every write of the record fail.
        let slot = fixture.dir.path().join("slot");
        std::fs::create_dir_all(slot.join("life.json.new")).unwrap();
        let program = fixture.program("while :; do sleep 1; done");
        keeper.start(&program, NOW).unwrap();
        let uid = keeper.life().unwrap().uid.clone();
        keeper.stop(&uid, NOW).unwrap();
        ended(&mut keeper, NOW);
        assert!(!slot.join("life.json").exists());
    }

    #[test]
    fn exit_of_an_adopted_process_is_noticed() {
        let fixture = Fixture::new();
        let mut first = fixture.keeper();
        first.start(&fixture.program("exit 0"), NOW).unwrap();
        first.child.take().unwrap().wait().unwrap();
        let mut second = fixture.keeper();
        assert!(second.watch(NOW).unwrap());
        let death = second.life().unwrap().death().unwrap();
        assert!(
            death.exit.starts_with("an unknown status"),
            "{}",
            death.exit
        );
    }

    #[test]
    fn process_that_ignores_sigterm_is_killed_after_the_grace_period() {
        let fixture = Fixture::new();
        let mut keeper = fixture.keeper();
        let deaf = "trap '' TERM; echo deaf; while :; do sleep 1; done";
        keeper.start(&fixture.program(deaf), NOW).unwrap();
        while !std::fs::read_to_string(keeper.log_path())
            .unwrap()
            .contains("deaf")
        {
            std::thread::yield_now();
        }
        let uid = keeper.life().unwrap().uid.clone();
        keeper.stop(&SlotUid::from("another life"), NOW).unwrap();
        assert_eq!(keeper.life().unwrap().stopping_since, None);
        keeper.stop(&uid, NOW).unwrap();
        // An hour passes while the machine is suspended.
        let woken = NOW.plus(3_600_000);
        keeper.watch(woken).unwrap();
        for ms in (0..STOP_GRACE_MS - LOOK_MS_MAX).step_by(100) {
            keeper.watch(woken.plus(ms)).unwrap();
        }
        assert!(keeper.life().unwrap().process.runs());
        let over = woken.plus(STOP_GRACE_MS);
        assert_eq!(ended(&mut keeper, over).exit, "killed by signal 9");
        keeper.forget().unwrap();
        assert_eq!(keeper.life(), None);
    }

    #[test]
    fn error_for_a_missing_executable_names_its_path() {
        let fixture = Fixture::new();
        let mut keeper = fixture.keeper();
        let program = Program {
            executable: "/nowhere/quorate".into(),
            ..fixture.program("")
        };
        let text = keeper.start(&program, NOW).unwrap_err().to_string();
        assert!(text.contains("/nowhere/quorate"), "{text}");
        assert_eq!(keeper.life(), None);
    }
}
