//! An open file on the simulated disk.
//!
//! A write is pending until a sync. A crash keeps, loses or tears each pending sector
//! independently.

use super::{Fault, Inode, Loss, SECTOR_BYTES, SimDisk, State, failed, sector_range};
use crate::env::sim::tape::Tape;
use crate::env::{File, resize_zeroed};
use std::io::{self, ErrorKind};
use std::sync::MutexGuard;
use std::sync::atomic::{AtomicBool, Ordering};

const PAGE_SECTORS: usize = 4096 / SECTOR_BYTES;

impl Inode {
    pub(super) fn mark_dirty(&mut self, offset: usize, count: usize) {
        if count > 0 {
            let sectors = offset / SECTOR_BYTES..=(offset + count - 1) / SECTOR_BYTES;
            self.dirty.extend(sectors.clone());
            // The kernel writes whole pages, so a write repairs all bad sectors in those pages.
            let pages = sectors.start() / PAGE_SECTORS..=sectors.end() / PAGE_SECTORS;
            self.unreadable
                .retain(|sector| !pages.contains(&(sector / PAGE_SECTORS)));
        }
    }

    pub(super) fn sync(&mut self) {
        resize_zeroed(&mut self.durable, self.pending.len());
        for sector in std::mem::take(&mut self.dirty) {
            let range = sector_range(sector, self.pending.len());
            self.durable[range.clone()].copy_from_slice(&self.pending[range]);
        }
    }

    /// Simulates a failed sync: dirty sectors are marked clean, and keep their old or new content.
    pub(super) fn fail_sync(&mut self, rng: &mut Tape) {
        resize_zeroed(&mut self.durable, self.pending.len());
        for sector in std::mem::take(&mut self.dirty) {
            if rng.below(2) == 0 {
                let range = sector_range(sector, self.pending.len());
                self.pending[range.clone()].copy_from_slice(&self.durable[range]);
            }
        }
    }

    /// Returns the dirty sectors in pages for which the device has not allocated space yet.
    fn unallocated(&self) -> Vec<usize> {
        let pages = self.durable.len().div_ceil(PAGE_SECTORS * SECTOR_BYTES);
        self.dirty.range(pages * PAGE_SECTORS..).copied().collect()
    }

    pub(super) fn drop_clean(&mut self, start: usize, end: usize) {
        let end = end.min(self.pending.len());
        for sector in start / SECTOR_BYTES..end.div_ceil(SECTOR_BYTES) {
            let range = sector_range(sector, self.pending.len());
            if !self.dirty.contains(&sector) && range.end <= self.durable.len() {
                self.pending[range.clone()].copy_from_slice(&self.durable[range]);
            }
        }
    }

    /// Applies a power loss as `loss` specifies, without any random choice.
    pub(super) fn lose(&mut self, loss: Loss) {
        const PIECE: usize = 64;
        let mut after = self.durable.clone();
        if loss == Loss::Torn {
            let length = self.pending.len().max(after.len());
            resize_zeroed(&mut after, length);
            let pieces = self.pending.chunks(PIECE).enumerate();
            for (number, piece) in pieces.filter(|(number, _)| number % 2 == 1) {
                after[number * PIECE..][..piece.len()].copy_from_slice(piece);
            }
        }
        self.pending.clone_from(&after);
        self.durable = after;
        self.dirty.clear();
    }
}

#[derive(Debug)]
pub(super) struct SimFile {
    pub(super) disk: SimDisk,
    pub(super) inode: u64,
    pub(super) life: u64,
    pub(super) may_write: bool,
    pub(super) holds_lock: AtomicBool,
}

impl SimFile {
    /// Locks the disk's state. Fails if a crash has invalidated this handle.
    fn state(&self) -> io::Result<MutexGuard<'_, State>> {
        let state = self.disk.lock();
        if state.life != self.life {
            return Err(failed("the process that opened this file is dead"));
        }
        Ok(state)
    }

    fn writable(&self) -> io::Result<MutexGuard<'_, State>> {
        if !self.may_write {
            return Err(ErrorKind::PermissionDenied.into());
        }
        self.state()
    }
}

impl Drop for SimFile {
    fn drop(&mut self) {
        let mut state = self.disk.lock();
        if state.life == self.life
            && let Some(inode) = state.inodes.get_mut(&self.inode)
        {
            inode.locked &= !self.holds_lock.load(Ordering::Relaxed);
            inode.handles -= 1;
        }
    }
}

impl State {
    /// Counts a read toward the pending `ReadFails` faults, and fails if one is due.
    fn read(&mut self) -> io::Result<()> {
        let now = |fault: &Fault| *fault == Fault::ReadFails(0);
        if self.take_fault(now).is_some() {
            return Err(device_error());
        }
        for fault in &mut self.faults {
            if let Fault::ReadFails(left) = fault {
                *left -= 1;
            }
        }
        Ok(())
    }
}

fn device_error() -> io::Error {
    io::Error::from_raw_os_error(5)
}

fn inode(state: &mut State, number: u64) -> &mut Inode {
    state
        .inodes
        .get_mut(&number)
        .expect("inodes live as long as the handles of one life")
}

impl File for SimFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut state = self.state()?;
        state.read()?;
        let short = state
            .take_fault(|fault| *fault == Fault::ShortRead)
            .is_some();
        let inode = inode(&mut state, self.inode);
        let offset = usize::try_from(offset)
            .unwrap_or(usize::MAX)
            .min(inode.pending.len());
        let mut count = buf.len().min(inode.pending.len() - offset);
        if short && count > 1 {
            count /= 2;
        }
        let sectors = offset / SECTOR_BYTES..(offset + count).div_ceil(SECTOR_BYTES);
        if inode.unreadable.range(sectors).next().is_some() {
            return Err(device_error());
        }
        buf[..count].copy_from_slice(&inode.pending[offset..offset + count]);
        Ok(count)
    }

    /// A third of all ranges are not cached. The choice uses no random numbers.
    fn read_cached_at(&self, buf: &mut [u8], offset: u64) -> bool {
        let len = buf.len();
        !offset.is_multiple_of(3) && self.read_at(buf, offset).is_ok_and(|read| read == len)
    }

    fn write_all_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        let mut state = self.writable()?;
        let stops_here = state.stops_at_the_next_operation();
        let operated = state.operate(false);
        let fault = match operated {
            Err(_) if stops_here => Some(Fault::WriteFails),
            Err(stopped) => return Err(stopped),
            Ok(()) => state.take_fault(|fault| {
                matches!(
                    fault,
                    Fault::WriteFails | Fault::WriteIsLost | Fault::WriteIsMisdirected(_)
                )
            }),
        };
        let (buf, offset) = match fault {
            Some(Fault::WriteIsLost) => return Ok(()),
            Some(Fault::WriteIsMisdirected(by)) => (buf, offset + by),
            Some(_) => (&buf[..buf.len() / 2], offset),
            None => (buf, offset),
        };
        let offset = usize::try_from(offset).map_err(|_| ErrorKind::InvalidInput)?;
        let end = offset + buf.len();
        let length = inode(&mut state, self.inode).pending.len();
        state.check_room(end.saturating_sub(length) as u64)?;
        let inode = inode(&mut state, self.inode);
        resize_zeroed(&mut inode.pending, length.max(end));
        inode.pending[offset..end].copy_from_slice(buf);
        inode.mark_dirty(offset, buf.len());
        operated?;
        if fault == Some(Fault::WriteFails) {
            Err(device_error())
        } else {
            Ok(())
        }
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.state()?;
        state.operate(true)?;
        let unallocated = inode(&mut state, self.inode).unallocated();
        let fault = state.take_fault(|fault| {
            *fault == Fault::SyncFails || (*fault == Fault::PoolIsFull && !unallocated.is_empty())
        });
        if fault == Some(Fault::PoolIsFull) {
            inode(&mut state, self.inode).unreadable.extend(unallocated);
        }
        if fault.is_some() {
            let mut rng = state.rng.clone();
            inode(&mut state, self.inode).fail_sync(&mut rng);
            state.rng = rng;
            return Err(device_error());
        }
        inode(&mut state, self.inode).sync();
        Ok(())
    }

    fn sync_all(&self) -> io::Result<()> {
        self.sync()
    }

    fn allocate_zeroed(&self, len: u64) -> io::Result<()> {
        let mut state = self.writable()?;
        state.operate(false)?;
        let have = inode(&mut state, self.inode).pending.len();
        let len = usize::try_from(len).map_err(|_| ErrorKind::InvalidInput)?;
        if have < len {
            state.check_room((len - have) as u64)?;
            let inode = inode(&mut state, self.inode);
            resize_zeroed(&mut inode.pending, len);
            inode.mark_dirty(have, len - have);
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut state = self.writable()?;
        state.operate(false)?;
        let len = usize::try_from(len).map_err(|_| ErrorKind::InvalidInput)?;
        let inode = inode(&mut state, self.inode);
        let have = inode.pending.len();
        resize_zeroed(&mut inode.pending, len);
        inode.mark_dirty(have.min(len), have.max(len) - have.min(len));
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        let mut state = self.state()?;
        Ok(inode(&mut state, self.inode).pending.len() as u64)
    }

    fn drop_cache(&self, offset: u64, len: u64) -> io::Result<()> {
        let end = if len == 0 { u64::MAX } else { offset + len };
        let mut state = self.state()?;
        inode(&mut state, self.inode).drop_clean(offset as usize, end as usize);
        Ok(())
    }

    fn try_lock(&self) -> io::Result<bool> {
        let mut state = self.state()?;
        let inode = inode(&mut state, self.inode);
        if inode.locked {
            return Ok(self.holds_lock.load(Ordering::Relaxed));
        }
        inode.locked = true;
        self.holds_lock.store(true, Ordering::Relaxed);
        Ok(true)
    }
}
