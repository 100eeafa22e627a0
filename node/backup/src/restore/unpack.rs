//! Unpacks a base into an empty revision log.

use super::fetch::Fetch;
use super::{Destination, Meter};
use crate::archive::Archive;
use crate::error::Error;
use crate::names::Base;
use quorate_storage::archive::{ARCHIVE_MAGIC, unpack_archive};
use std::io::{self, Cursor, Read};

/// Reads the part objects of a base as one continuous file.
struct Parts<'a, 'b> {
    fetch: Fetch,
    current: Cursor<Vec<u8>>,
    meter: &'a mut Meter<'b>,
    /// The original error of a failed read, which `io::Read` cannot return.
    failure: Option<Error>,
}

impl Read for Parts<'_, '_> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        if self.current.position() == self.current.get_ref().len() as u64 {
            let part = self.fetch.next(self.meter).and_then(|part| {
                let part = part.unwrap_or_default();
                self.meter.add(part.len() as u64).map(|()| part)
            });
            self.current = Cursor::new(part.map_err(|error| {
                self.failure = Some(error);
                io::ErrorKind::Other
            })?);
        }
        self.current.read(buf)
    }
}

pub(super) fn unpack(
    archive: &Archive,
    folder: &str,
    base: &Base,
    to: &Destination,
    meter: &mut Meter<'_>,
) -> Result<(), Error> {
    let marker = base.name(folder);
    let damaged = |why| archive.damaged(&marker, why);
    let content = Fetch::new(archive, [(marker.clone(), 0)].into_iter()).next(meter)?;
    let count = content
        .unwrap_or_default()
        .first_chunk()
        .copied()
        .map(u32::from_le_bytes);
    let count = count.filter(|count| (1..=999_999).contains(count));
    let count = count.ok_or_else(|| damaged("it has an invalid number of parts"))?;
    let names = (0..count).map(|number| (base.part(folder, number), base.bytes / u64::from(count)));
    let mut parts = Parts {
        fetch: Fetch::new(archive, names),
        current: Cursor::default(),
        meter,
        failure: None,
    };
    let mut magic = [0; ARCHIVE_MAGIC.len()];
    let result = match parts.read_exact(&mut magic) {
        Ok(()) if magic == ARCHIVE_MAGIC => {
            unpack_archive(&mut parts, to.disk.clone(), to.dir, &to.options).map_err(Error::from)
        }
        _ => Err(damaged("its parts are not a snapshot")),
    };
    // Read to the end, so that the last part is verified even if unpacking did not need it.
    let result = result.and_then(|()| Ok(io::copy(&mut parts, &mut io::sink())?));
    parts.failure.map_or(result, Err).map(drop)
}
