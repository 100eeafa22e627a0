//! A local member's volume: a directory with a file that identifies its owner.
//!
//! `slot-N/volume/` holds that file, `stamp.json`, and `data/`, the node's data directory. A single
//! rename creates the volume together with the file, and another removes it. `place.json` shows
//! whether the directory has been replaced by a copy.
//!
//! Must not know: processes.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use crate::ids::VolumeUid;
use crate::observed::{Growth, Origin, Stamp, VolumeView};

use super::{Error, files};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct StampFile {
    uid: VolumeUid,
    stamp: Stamp,
}

/// The inode and the creation time of a directory. A copy has others.
type DirectoryId = (u64, Option<SystemTime>);

/// Where a volume was when it was marked. If both directories have changed, the whole cluster has
/// moved together with its status, which makes the volume no copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Place {
    slot: DirectoryId,
    volume: DirectoryId,
}

/// The location of a local member's volume, which may not exist.
#[derive(Clone, Debug)]
pub(super) struct Volume {
    path: PathBuf,
}

impl Volume {
    pub fn of(slot_dir: &Path) -> Volume {
        Volume {
            path: slot_dir.join("volume"),
        }
    }

    pub fn data_dir(&self) -> PathBuf {
        self.path.join("data")
    }

    /// Returns the volume, or `None` if it does not exist. A damaged or missing `stamp.json` is not
    /// an error: the volume then has no owner. After an error, the state of the volume is unknown.
    pub fn view(&self) -> Result<Option<VolumeView>, Error> {
        let metadata = match fs::metadata(&self.path) {
            Ok(metadata) => metadata,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(Error::io("cannot read", &self.path, error)),
        };
        let stamp = match files::read_json::<StampFile>(&self.stamp_path()) {
            Ok(stamp) => stamp,
            Err(Error::Damaged { .. }) => None,
            Err(error) => return Err(error),
        };
        let (uid, stamp) = match stamp {
            Some(file) => (file.uid, Some(file.stamp)),
            None => (VolumeUid(format!("unstamped-{}", metadata.ino())), None),
        };
        Ok(Some(VolumeView {
            uid,
            stamp,
            origin: self.origin()?,
            deleting: self.deleting_path().exists(),
            labelled: true,
            never_provided: false,
            released: self.released_path().exists(),
            capacity_bytes: None,
            requested_bytes: None,
            growth: Growth::Possible,
            node_gone: false,
            other_class: None,
            name: None,
        }))
    }

    fn place(&self) -> Result<Place, Error> {
        let id = |path: &Path| match fs::metadata(path) {
            Ok(metadata) => Ok((metadata.ino(), metadata.created().ok())),
            Err(error) => Err(Error::io("cannot read", path, error)),
        };
        Ok(Place {
            slot: id(&self.path.with_file_name(""))?,
            volume: id(&self.path)?,
        })
    }

    fn origin(&self) -> Result<Origin, Error> {
        let marked = match files::read_json::<Place>(&self.place_path()) {
            Err(Error::Damaged { .. }) => None,
            marked => marked?,
        };
        let place = self.place()?;
        Ok(match marked.filter(|marked| marked.slot == place.slot) {
            None => Origin::Unmarked,
            Some(marked) if marked == place => Origin::Original,
            Some(_) => Origin::Copy,
        })
    }

    /// Atomically creates the volume with this owner, unless it exists. A different volume in its
    /// place is a conflict, and is left unchanged.
    pub fn ensure(&self, stamp: &Stamp) -> Result<(), Error> {
        if let Some(view) = self.view()? {
            if view.stamp.as_ref() == Some(stamp) && !view.deleting {
                return Ok(());
            }
            return Err(Error::Conflict(format!(
                "ordinal {} has a different volume, {}",
                stamp.slot, view.uid
            )));
        }
        let fresh = self.path.with_file_name("volume.new");
        files::remove_tree(&fresh)?;
        files::create_dir(&fresh.join("data"))?;
        let uid = VolumeUid(uuid::Uuid::new_v4().to_string());
        let stamp = stamp.clone();
        files::write_json(&fresh.join("stamp.json"), &StampFile { uid, stamp })?;
        fs::rename(&fresh, &self.path)
            .map_err(|error| Error::io("cannot create", &self.path, error))?;
        files::sync_parent(&self.path)
    }

    /// Records a new owner for the volume with this UID, and marks it as an original.
    pub fn adopt(&self, wanted: &VolumeUid, stamp: &Stamp) -> Result<(), Error> {
        match self.view()? {
            Some(view) if view.uid == *wanted => {
                // Keep the UID, so that steps that were planned for this volume remain valid.
                let file = StampFile {
                    uid: view.uid,
                    stamp: stamp.clone(),
                };
                files::write_json(&self.stamp_path(), &file)?;
                files::write_json(&self.place_path(), &self.place()?)?;
                files::remove(&self.released_path())
            }
            _ => Err(Error::Conflict(format!(
                "volume {wanted} does not belong to ordinal {}",
                stamp.slot
            ))),
        }
    }

    /// Marks the volume for deletion if it has this UID.
    pub fn mark_deleting(&self, wanted: &VolumeUid) -> Result<(), Error> {
        match self.view()? {
            Some(view) if view.uid == *wanted => files::write_json(&self.deleting_path(), wanted),
            _ => Ok(()),
        }
    }

    /// Marks the volume as retained from a deleted cluster if it has this UID.
    pub fn release(&self, wanted: &VolumeUid) -> Result<(), Error> {
        match self.view()? {
            Some(view) if view.uid == *wanted => files::write_json(&self.released_path(), wanted),
            _ => Ok(()),
        }
    }

    /// Removes the volume if it is marked for deletion. Call it only while no process uses the
    /// volume.
    pub fn collect(&self) -> Result<(), Error> {
        let trash = self.path.with_file_name("volume.deleted");
        if self.deleting_path().exists() {
            files::remove_tree(&trash)?;
            fs::rename(&self.path, &trash)
                .map_err(|error| Error::io("cannot remove", &self.path, error))?;
            files::sync_parent(&self.path)?;
        }
        files::remove_tree(&trash)
    }

    fn stamp_path(&self) -> PathBuf {
        self.path.join("stamp.json")
    }

    fn place_path(&self) -> PathBuf {
        self.path.join("place.json")
    }

    fn released_path(&self) -> PathBuf {
        self.path.join("released.json")
    }

    fn deleting_path(&self) -> PathBuf {
        self.path.join("deleting.json")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{ClusterUuid, MemberId, ObjectUid, Slot};

    fn stamp(member: u64) -> Stamp {
        Stamp {
            cluster_uuid: ClusterUuid(uuid::Uuid::nil()),
            owner_uid: ObjectUid::from("owner"),
            slot: Slot(1),
            member: MemberId(member),
            incarnation: 1,
        }
    }

    #[test]
    fn volume_creation_is_idempotent_and_fails_for_a_different_owner() {
        let dir = tempfile::tempdir().unwrap();
        let volume = Volume::of(dir.path());
        assert_eq!(volume.view().unwrap(), None);
        volume.ensure(&stamp(1)).unwrap();
        let first = volume.view().unwrap().unwrap();
        assert_eq!(first.stamp, Some(stamp(1)));
        volume.ensure(&stamp(1)).unwrap();
        assert_eq!(volume.view().unwrap().unwrap(), first);
        assert!(matches!(volume.ensure(&stamp(2)), Err(Error::Conflict(_))));
        assert_eq!(volume.view().unwrap().unwrap(), first);
    }

    #[test]
    fn volume_is_a_copy_if_it_was_replaced_but_not_if_the_whole_cluster_was() {
        let dir = tempfile::tempdir().unwrap();
        let slot = dir.path().join("slot");
        let copy = |from: &Path, to: &Path| {
            fs::create_dir_all(to).unwrap();
            for name in ["stamp.json", "place.json"] {
                fs::copy(from.join(name), to.join(name)).unwrap();
            }
        };
        let view = |slot: &Path| Volume::of(slot).view().unwrap().unwrap();
        fs::create_dir(&slot).unwrap();
        let volume = Volume::of(&slot);
        volume.ensure(&stamp(1)).unwrap();
        assert_eq!(view(&slot).origin, Origin::Unmarked);
        volume.adopt(&view(&slot).uid, &stamp(1)).unwrap();
        assert_eq!(view(&slot).origin, Origin::Original);

        let moved = dir.path().join("moved");
        copy(&volume.path, &moved.join("volume"));
        assert_eq!(view(&moved).origin, Origin::Unmarked);

        fs::rename(&volume.path, dir.path().join("original")).unwrap();
        copy(&dir.path().join("original"), &volume.path);
        assert_eq!(view(&slot).origin, Origin::Copy);
    }

    #[test]
    fn half_created_volume_is_created_again() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join("volume.new/data/old")).unwrap();
        let volume = Volume::of(dir.path());
        assert_eq!(volume.view().unwrap(), None);
        volume.ensure(&stamp(1)).unwrap();
        assert_eq!(fs::read_dir(volume.data_dir()).unwrap().count(), 0);
    }

    #[test]
    fn volume_deletion_is_deferred_and_requires_a_matching_uid() {
        let dir = tempfile::tempdir().unwrap();
        let volume = Volume::of(dir.path());
        volume.ensure(&stamp(1)).unwrap();
        volume.mark_deleting(&VolumeUid::from("another")).unwrap();
        volume.collect().unwrap();
        let uid = volume
            .view()
            .unwrap()
            .expect("another volume was meant")
            .uid;
        volume.mark_deleting(&uid).unwrap();
        assert!(volume.view().unwrap().unwrap().deleting);
        volume.collect().unwrap();
        assert_eq!(volume.view().unwrap(), None);
        volume.mark_deleting(&uid).unwrap();
        volume.ensure(&stamp(2)).unwrap();
        assert_ne!(volume.view().unwrap().unwrap().uid, uid);
    }

    #[test]
    fn volume_without_a_recorded_owner_can_be_adopted() {
        let dir = tempfile::tempdir().unwrap();
        let volume = Volume::of(dir.path());
        volume.ensure(&stamp(1)).unwrap();
        fs::write(volume.data_dir().join("kept"), b"x").unwrap();
        fs::write(volume.stamp_path(), b"{").unwrap();
        let view = volume.view().unwrap().unwrap();
        assert_eq!(view.stamp, None);
        assert!(
            volume
                .adopt(&VolumeUid::from("another"), &stamp(1))
                .is_err()
        );
        volume.adopt(&view.uid, &stamp(1)).unwrap();
        assert_eq!(volume.view().unwrap().unwrap().stamp, Some(stamp(1)));
        assert!(volume.data_dir().join("kept").exists());
    }
}
