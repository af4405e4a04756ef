//! The files in which a command of `ring queue work` writes its job's progress and result.
//!
//! Limits: a worker that is killed leaves the directories of its running commands behind.

use std::convert::Infallible;
use std::env;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::{self, Path, PathBuf};
use std::sync::Once;
use std::time::Duration;

use libring::{Bytes, ClaimToken, JobReporter, LogId, Node};
use ring_cli_bulk::lines::is_broken_json;
use ring_core::ids::len_u64;
use ring_core::shard::topic::job::attempt::{PROGRESS_BYTES_MAX, RESULT_BYTES_MAX};
use tokio::time::sleep;

use super::environment::{CLAIM, Variables};
use crate::exit::{Code, Stop, warn};

/// The private directory of one attempt, which is removed on drop.
pub(super) struct JobFiles {
    dir: PathBuf,
    reporter: JobReporter,
}

impl JobFiles {
    /// Returns `None` without a writable temporary directory, which most commands do not need.
    pub(super) fn create(reporter: JobReporter) -> Option<Self> {
        static WARNING: Once = Once::new();
        let dir = create_dir().inspect_err(|error| {
            WARNING.call_once(|| {
                warn(&format!(
                    "warning: commands cannot give progress or results: {}: {error}: set TMPDIR to \
                     a writable directory",
                    env::temp_dir().display()
                ));
            });
        });
        Some(Self { dir: dir.ok()?, reporter })
    }

    /// Without files, the variables are removed, since this worker may have inherited them.
    pub(super) fn variables(files: Option<&Self>) -> Variables {
        let path = |name| files.map(|files| files.dir.join(name).into());
        [(PROGRESS_VARIABLE.into(), path(PROGRESS)), (RESULT_VARIABLE.into(), path(RESULT))].into()
    }

    /// Reports each change of the progress. An invalid one does not fail the job.
    pub(super) async fn relay_progress(&self, job: LogId) -> Infallible {
        let path = self.dir.join(PROGRESS);
        let warning = Once::new();
        let mut reported = Bytes::new();
        loop {
            sleep(POLL_INTERVAL).await;
            match read(&path, PROGRESS_BYTES_MAX) {
                Ok(Some(progress)) if progress != reported => {
                    reported = progress.clone();
                    self.reporter.set_progress(progress).expect("the size has been checked");
                }
                Ok(_) => {}
                Err(error) => warning.call_once(|| {
                    warn(&format!("warning: job {job}: {PROGRESS_VARIABLE} is ignored: {error}"));
                }),
            }
        }
    }

    /// Sets the result, if the command has written one. An error fails the attempt.
    pub(super) fn set_result(&self) -> Result<(), String> {
        match read_result(&self.dir.join(RESULT))? {
            Some(result) => self.reporter.set_result(result).map_err(|error| error.to_string()),
            None => Ok(()),
        }
    }
}

impl Drop for JobFiles {
    fn drop(&mut self) {
        drop(fs::remove_dir_all(&self.dir));
    }
}

/// If a transaction acks the job whose command has started this process, stages the job's result.
/// Returns the file, which must be removed after the commit: the worker would otherwise report that
/// the result has missed the ack.
pub(crate) async fn stage_result(
    node: &Node,
    mut acked: impl Iterator<Item = &ClaimToken>,
) -> Result<Option<PathBuf>, Stop> {
    let own = acked.find(|token| env::var(CLAIM) == Ok(token.to_string()));
    let Some((token, path)) = own.zip(env::var_os(RESULT_VARIABLE).map(PathBuf::from)) else {
        return Ok(None);
    };
    let result = read_result(&path).map_err(|problem| Stop::new(Code::Refused, problem))?;
    let Some(result) = result else { return Ok(None) };
    let elapsed = path.parent().and_then(|dir| dir.metadata().ok()?.created().ok()?.elapsed().ok());
    let staged = node.stage_result(token, result, elapsed.unwrap_or_default()).await;
    staged.map(|()| Some(path)).map_err(|error| Stop::call("txn: the job's result", &error))
}

fn create_dir() -> io::Result<PathBuf> {
    let random = getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?;
    let dir = path::absolute(env::temp_dir().join(format!("ring-job-{random:x}")))?;
    DirBuilder::new().mode(0o700).create(&dir).map(|()| dir)
}

fn read_result(path: &Path) -> Result<Option<Bytes>, String> {
    let result = read(path, RESULT_BYTES_MAX).map_err(|e| format!("{RESULT_VARIABLE}: {e}"))?;
    if result.as_deref().is_some_and(is_broken_json) {
        return Err(format!("{RESULT_VARIABLE}: the result is not valid JSON: correct its quotes"));
    }
    Ok(result)
}

/// Reads a value. Text loses its byte order mark and its final line ending. An empty file has no
/// value, because a shell truncates a file before it writes.
fn read(path: &Path, bytes_max: usize) -> io::Result<Option<Bytes>> {
    let file = match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    let mut content = Vec::new();
    file.take(len_u64(2 * bytes_max)).read_to_end(&mut content)?;
    let value = match str::from_utf8(&content) {
        Ok(text) if !text.contains('\0') => {
            let text = text.strip_prefix('\u{feff}').unwrap_or(text);
            text.strip_suffix("\r\n").or(text.strip_suffix('\n')).unwrap_or(text).as_bytes()
        }
        Ok(_) | Err(_) => &content,
    };
    if value.len() > bytes_max {
        let text = format!("it exceeds the limit of {bytes_max} bytes: write a smaller value");
        return Err(io::Error::other(text));
    }
    Ok((!value.is_empty()).then(|| Bytes::copy_from_slice(value)))
}

const PROGRESS: &str = "progress";
const PROGRESS_VARIABLE: &str = "RING_JOB_PROGRESS_FILE";
const RESULT: &str = "result";
const RESULT_VARIABLE: &str = "RING_JOB_RESULT_FILE";
const POLL_INTERVAL: Duration = Duration::from_millis(250);
