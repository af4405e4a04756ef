//! Deletes the old files of a replacement once the cluster no longer needs them.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use super::checks::Marks;
use super::survey;
use crate::data_dir::replacement::{self, Record};
use crate::request::Requests;
use crate::state::Shared;
use crate::state::replaced::OldFiles;
use crate::sys::time;

/// Runs on the new member until the old files are gone.
pub(super) async fn run(
    shared: Arc<Shared>,
    requests: Arc<Requests>,
    dir: PathBuf,
    record: Record,
) {
    let folder = replacement::folder(&dir);
    let (mut marks, mut pause, mut old_files) = (Marks::default(), PAUSE_MIN, OldFiles::Needed);
    while on_disk(&dir, |dir| Ok(replacement::has_folder(dir))).await.unwrap_or(true) {
        if old_files == OldFiles::Needed
            && is_complete(&shared, &requests, &record, &mut marks).await
        {
            let cluster = shared.events.genesis().map(|genesis| genesis.cluster.to_string());
            if !record.is_identified || cluster.as_ref() != Some(&record.cluster) {
                old_files = OldFiles::Unidentified;
                set_state(&shared, old_files);
                tracing::warn!(
                    target: "libring::health",
                    "the replacement is complete, but the old files in {} do not show which member \
                     they belong to: delete them unless they are another cluster's",
                    folder.display()
                );
            } else if let Err(error) = discard(&dir, &record).await {
                shared.cannot("cannot delete the old files of a replacement", &error);
            } else {
                tracing::info!("the replacement is complete, and the old files are deleted");
                break;
            }
        }
        time::sleep(pause).await;
        pause = (pause * 5 / 4).min(PAUSE_MAX);
    }
    match on_disk(&dir, replacement::remove_discarded).await {
        Ok(()) => set_state(&shared, OldFiles::Deleted),
        Err(error) => shared.cannot("cannot delete the old files of a replacement", &error),
    }
}

async fn is_complete(
    shared: &Arc<Shared>,
    requests: &Arc<Requests>,
    record: &Record,
    marks: &mut Marks,
) -> bool {
    // The members are not queried while the table shows that the replicas are still moving.
    let is_due = shared.events.table().is_some_and(|it| it.member(record.member).is_none());
    if !is_due {
        return false;
    }
    let survey = survey::take(shared, requests).await;
    survey.is_some_and(|survey| survey.is_complete(record.member, shared.me, marks))
}

async fn discard(dir: &Path, record: &Record) -> io::Result<()> {
    let record = record.clone();
    on_disk(dir, move |dir| match replacement::last(dir) == Some(record) {
        true => replacement::discard(dir),
        // The path may lead to another member's directory by now.
        false => Err(io::Error::other("the record of the replacement has changed")),
    })
    .await
}

/// Keeps a slow disk from blocking the threads of the sockets.
async fn on_disk<T: Send + 'static>(
    path: &Path,
    work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let path = path.to_owned();
    let work: Box<dyn FnOnce() -> io::Result<T> + Send> = Box::new(move || work(&path));
    tokio::task::spawn_blocking(work).await?
}

fn set_state(shared: &Shared, old_files: OldFiles) {
    if let Some(disk) = &shared.disk {
        disk.replaced.lock().iter_mut().for_each(|it| it.old_files = old_files);
    }
}

const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(10);
