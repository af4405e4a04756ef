//! What a process does once its member has lost its directory.
//!
//! It fails readiness. It still serves reads, because the member's open files may be the last copy
//! of the data, and are its newest state. That ends when a sole member gets a successor at its
//! path: the two then diverge, and a read could return what the successor has deleted.

use ring_core::call::Failure;
use ring_core::disk::DirectoryLost;
use ring_core::remedy::Remedy;

use super::place::Place;
use crate::data_dir::host_file::HostFile;
use crate::state::Shared;

#[derive(Default)]
pub(super) struct Loss {
    is_lost: bool,
    is_superseded: bool,
}

impl Loss {
    /// Each process looks for itself, because a host cannot publish in a directory that is gone.
    /// `file` adds what only the member notices.
    pub(super) fn check(&mut self, client: &Shared, place: &mut Place, file: &HostFile) {
        place.note_files();
        let is_running = file.is_running();
        let is_lost =
            self.is_superseded || place.is_displaced() || (is_running && file.has_lost_files);
        if !std::mem::replace(&mut self.is_lost, is_lost) && is_lost {
            tracing::error!(
                target: "libring::health",
                "this process is not ready, because the shared member has lost files of {}: {}",
                place.path().display(),
                Remedy::BackUpAndRestart
            );
        }
        client.health.set_lost_directory(is_lost);
        if is_lost
            && !self.is_superseded
            && let [member] = &client.registered()[..]
            && place.has_successor()
        {
            self.is_superseded = true;
            tracing::error!(
                target: "libring::health",
                "another member now runs in {}, so this process refuses all calls except a backup \
                 of the old data: restart it",
                place.path().display()
            );
            let lost = DirectoryLost::new(member.name.clone());
            client.calls.refuse_all_but_backups(Failure::DirectoryLost(lost.into()).into());
        }
    }
}
