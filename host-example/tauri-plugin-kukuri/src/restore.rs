//! Restores a backup beside the profile, and exchanges the two when the app next starts. Nothing is deleted.
//!
//! An exchange in a running app would let its pages join their rooms again, as the restored person.

use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use serde_json::{json, value::RawValue};

use crate::error::{Error, Result};
use crate::process::Process;
use crate::storage_key::StorageKey;

/// The restored profile that waits for the next start.
const NEXT: &str = "next";

/// Where this app has its profile, what seals it, and where the program is looked for.
#[derive(Clone)]
pub(crate) struct Places {
    pub(crate) profile: Option<PathBuf>,
    pub(crate) program: Option<PathBuf>,
    pub(crate) resources: Option<PathBuf>,
    pub(crate) key: StorageKey,
}

/// The folder beside a profile that holds the next one and the earlier ones.
pub(crate) fn other_profiles(profile: &Path) -> PathBuf {
    real(profile).with_added_extension("profiles")
}

impl Places {
    pub(crate) fn find_program(&self) -> Result<PathBuf> {
        let find = if self.key.is_used() { crate::find::find_for_key } else { crate::find::find };
        find(self.program.as_deref(), self.resources.as_deref())
    }

    /// It uses a process of its own, as the app's may be unable to open a damaged profile.
    pub(crate) async fn restore(
        &self,
        path: &str,
        password: Option<&str>,
        new_device: bool,
    ) -> Result<Box<RawValue>> {
        let Some(others) = self.profile.as_deref().map(other_profiles) else {
            return Err(Error::new("mode_mismatch", "an ephemeral app has no profile to restore"));
        };
        if others.join(NEXT).exists() {
            return Err(Error::new("file_exists", "a backup is already restored: restart the app to use it"));
        }
        let unpacked = others.join(dated("unpacked"));
        let mut params =
            json!({ "path": path, "password": password, "data_dir": unpacked, "new_device": new_device });
        if let Some(key) = self.key.get().await? {
            params["storage_key_hex"] = key;
        }
        let process = Process::spawn(&self.find_program()?, None)?;
        let answer = process.call("profile.restore", params, None).await;
        process.close().await;
        let result = answer?;
        rename(&unpacked, &others.join(NEXT))?;
        Ok(result)
    }

    /// After a crash between its two steps, the next call does the second.
    pub(crate) fn switch_to_restored(&self) -> Result<()> {
        let Some(profile) = self.profile.as_deref().map(real) else { return Ok(()) };
        let others = other_profiles(&profile);
        if !others.join(NEXT).exists() {
            return Ok(());
        }
        let is_locked = |file: File| matches!(file.try_lock(), Err(TryLockError::WouldBlock));
        // In a sealed profile, `lock` is a folder that holds the locked file.
        if ["lock", "lock/lock"].iter().any(|name| File::open(profile.join(name)).is_ok_and(is_locked)) {
            return Err(Error::new("profile_in_use", "another process has the profile open: end it first"));
        }
        if profile.exists() {
            rename(&profile, &others.join(dated("before")))?;
        }
        rename(&others.join(NEXT), &profile)
    }
}

/// A profile that is a link stays on the disk that the link leads to, also while its folder is missing.
fn real(profile: &Path) -> PathBuf {
    let target = fs::read_link(profile).map(|target| profile.with_file_name(target));
    target.unwrap_or_else(|_| profile.into()).components().collect()
}

fn dated(name: &str) -> String {
    format!("{name}-{}", SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis())
}

/// No system lets this replace a folder that holds anything.
fn rename(from: &Path, to: &Path) -> Result<()> {
    fs::rename(from, to).map_err(|error| {
        let (from, to) = (from.display(), to.display());
        Error::new("storage_error", format!("cannot move {from} to {to} ({error}): move it by hand"))
    })
}
