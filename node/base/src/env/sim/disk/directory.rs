//! The node's interface to the simulated disk: directory operations and opening files.
//!
//! It does not decide which data is lost, or when.

use super::file::SimFile;
use super::{Change, Node, SimDisk, parent};
use crate::env::{Disk, File, OpenMode, Space};
use std::io::{self, ErrorKind};
use std::sync::atomic::AtomicBool;

impl Disk for SimDisk {
    fn open(&self, path: &str, mode: OpenMode) -> io::Result<Box<dyn File>> {
        let mut state = self.lock();
        let inode = match (state.names.get(path).copied(), mode) {
            (Some(Node::Dir), _) => return Err(ErrorKind::IsADirectory.into()),
            (Some(_), OpenMode::CreateNew) => return Err(ErrorKind::AlreadyExists.into()),
            (Some(Node::File(number)), _) => number,
            (None, OpenMode::Existing | OpenMode::ReadOnly) => {
                return Err(ErrorKind::NotFound.into());
            }
            (None, OpenMode::CreateNew | OpenMode::OpenOrCreate) => {
                state.node(parent(path))?;
                state.check_quota(1)?;
                let number = state.next_inode;
                state.change(Change::Put(path.to_owned(), Node::File(number)))?;
                state.next_inode += 1;
                number
            }
        };
        state.inodes.entry(inode).or_default().handles += 1;
        Ok(Box::new(SimFile {
            disk: self.clone(),
            inode,
            life: state.life,
            may_write: mode != OpenMode::ReadOnly,
            holds_lock: AtomicBool::new(false),
        }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut state = self.lock();
        state.node(from)?;
        state.change(Change::Rename(from.to_owned(), to.to_owned()))
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        let mut state = self.lock();
        if state.node(path)? == Node::Dir {
            return Err(ErrorKind::IsADirectory.into());
        }
        state.change(Change::Remove(path.to_owned()))
    }

    fn hard_link(&self, from: &str, to: &str) -> io::Result<()> {
        let mut state = self.lock();
        let node = state.node(from)?;
        if state.names.contains_key(to) {
            return Err(ErrorKind::AlreadyExists.into());
        }
        state.change(Change::Put(to.to_owned(), node))
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        let mut state = self.lock();
        if state.names.contains_key(path) {
            return Ok(());
        }
        state.node(parent(path))?;
        state.change(Change::Put(path.to_owned(), Node::Dir))
    }

    fn remove_dir(&self, path: &str) -> io::Result<()> {
        if !self.list(path)?.is_empty() {
            return Err(ErrorKind::DirectoryNotEmpty.into());
        }
        self.lock().change(Change::Remove(path.to_owned()))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        let state = self.lock();
        if state.node(dir)? != Node::Dir {
            return Err(ErrorKind::NotADirectory.into());
        }
        let inside = state
            .names
            .keys()
            .filter(|name| !name.is_empty() && parent(name) == dir);
        Ok(inside
            .map(|name| name.rsplit('/').next().unwrap_or(name).to_owned())
            .collect())
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        let mut state = self.lock();
        state.node(dir)?;
        state.operate(true)?;
        for change in std::mem::take(&mut state.changes) {
            if !change.is_in(dir) {
                state.changes.push(change);
                continue;
            }
            // Earlier changes inside a directory belong to it, and not to its name.
            match &change {
                Change::Rename(from, to) => {
                    for earlier in &mut state.changes {
                        earlier.follow_directory(from, to);
                    }
                }
                Change::Remove(removed) => {
                    let inside = state
                        .changes
                        .extract_if(.., |earlier| earlier.is_in(removed));
                    for earlier in Vec::from_iter(inside) {
                        earlier.carry_out(&mut state.durable_names);
                    }
                }
                Change::Put(..) => {}
            }
            change.carry_out(&mut state.durable_names);
        }
        state.free_unlinked();
        Ok(())
    }

    fn exists(&self, path: &str) -> io::Result<bool> {
        Ok(self.lock().names.contains_key(path))
    }

    fn space(&self) -> io::Result<Space> {
        let state = self.lock();
        Ok(Space {
            total_bytes: state.capacity,
            free_bytes: state.room.saturating_sub(state.used()),
        })
    }

    fn display(&self, path: &str) -> String {
        format!("sim:/{path}")
    }
}
