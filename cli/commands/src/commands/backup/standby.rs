//! Follows an archive in the foreground until the user promotes the standby.

use std::io::IsTerminal as _;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;

use quorate_backup::restore::{Destination, Observer, Restored, Standby};
use quorate_backup::store::Location;
use quorate_backup::{Error, Opener};
use tokio::signal::unix::{SignalKind, signal};

use super::archive::{self, check_interrupt};
use crate::failure::Failure;

/// How often the standby checks for Ctrl-C while it waits for the next poll of the archive.
const TICK: Duration = Duration::from_millis(100);

/// Keeps restoring the archive's new changes into `to`, until the user promotes the standby.
pub async fn follow(
    location: Location,
    timeline: Option<String>,
    to: Destination,
) -> Result<Restored, Failure> {
    let (requests, how) = promotion_requests()?;
    let url = location.url().to_owned();
    let opener = archive::patient(location);
    let first = Opener::clone(&opener);
    let into = to.clone();
    let mut standby = archive::work("Restoring", move |observer| {
        let mut standby = Standby::new(into, url, timeline);
        standby.ensure_readable()?;
        match standby.restored() {
            Some(resumed) => archive::describe("Resumed at", resumed),
            None => {
                standby.poll(&first()?, false, observer)?;
                let restored = standby.restored().into_iter();
                restored.for_each(|it| archive::describe("Restored", it));
            }
        }
        Ok(standby)
    })
    .await?;
    eprintln!("Following the archive. To promote this standby, {how}.");
    archive::blocking(move || {
        until_promoted(&mut standby, &opener, &requests, &how)?;
        let restored = standby.finish()?;
        Standby::tidy(&to).map(|()| restored)
    })
    .await
    .map_err(|failure| failure.and("The standby's data is kept, and the same command resumes it"))
}

fn until_promoted(
    standby: &mut Standby,
    opener: &Opener,
    requests: &Receiver<()>,
    how: &str,
) -> Result<(), Error> {
    let observer: Observer<'_> = &mut |_, _| check_interrupt();
    let revision = |standby: &Standby| standby.restored().map(|it| it.point.revision);
    let mut problem = None;
    let mut was_warned = false;
    let mut polls = 0_u32;
    loop {
        let is_requested = wait(requests)?;
        let before = revision(standby);
        let result = opener().and_then(|archive| match is_requested {
            true => standby.catch_up(&archive, observer),
            false => standby.poll(&archive, Standby::is_base_check_due(polls), observer),
        });
        check_interrupt()?;
        polls = polls.wrapping_add(1);
        let why = result.err().map(|error| error.to_string());
        match (&why, standby.restored().map(|it| it.point)) {
            (None, _) if is_requested => return Ok(()),
            (Some(_), Some(_)) if is_requested && was_warned => return Ok(()),
            (Some(why), Some(at)) if is_requested => {
                eprintln!("Cannot catch up: {why}.\nTo promote the data as of {at}, {how} again.");
                was_warned = true;
            }
            (Some(text), _) if why != problem => eprintln!("Warning: {text}. Retrying."),
            (None, Some(at)) if revision(standby) != before || problem.is_some() => {
                eprintln!("Reached {at}.");
            }
            _ => {}
        }
        was_warned &= why.is_some();
        problem = why;
    }
}

/// Waits for the next poll, and returns whether a promotion was requested.
fn wait(requests: &Receiver<()>) -> Result<bool, Error> {
    for _ in 0..Standby::POLL_INTERVAL.as_millis() / TICK.as_millis() {
        check_interrupt()?;
        match requests.recv_timeout(TICK) {
            Ok(()) => return Ok(true),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return Err(Error::Interrupted),
        }
    }
    Ok(false)
}

/// Returns a channel of promotion requests, and the text that tells the user how to send one.
fn promotion_requests() -> Result<(Receiver<()>, String), Failure> {
    let (sender, requests) = mpsc::sync_channel(1);
    let mut how = format!("run `kill -USR1 {}`", std::process::id());
    let mut signals = signal(SignalKind::user_defined1())
        .map_err(|error| Failure::refused(format!("cannot handle signals: {error}")))?;
    // Accept Enter only in the foreground: a background job that reads the terminal gets SIGTTIN.
    let foreground = rustix::termios::tcgetpgrp(std::io::stdin());
    if std::io::stdin().is_terminal() && foreground == Ok(rustix::process::getpgrp()) {
        how = format!("press Enter or {how}");
        let sender = sender.clone();
        std::thread::spawn(move || {
            let mut lines = std::io::stdin().lines().map_while(Result::ok);
            lines.try_for_each(|_| sender.send(()))
        });
    }
    tokio::spawn(async move {
        while signals.recv().await.is_some() {
            // If the channel is full, a request is already waiting.
            let _ = sender.try_send(());
        }
    });
    Ok((requests, how))
}
