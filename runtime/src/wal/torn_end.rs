//! Signs that the WAL once contained more than recovery has read.
//!
//! They are warnings for the operator and for a recovery. [`wal::check_end`] decides what a
//! starting member does.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Seek, SeekFrom};
use std::path::Path;

use ring_core::wal::{self, Recovered};

use crate::data_dir::clean_shutdown::{self, Mark};
use crate::data_dir::{newest, wal_end};
use crate::error::open::OpenError;

/// Logs the [`warnings`] of a data directory.
pub(crate) fn warn(dir: &Path, recovered: &Recovered) -> Result<(), OpenError> {
    for warning in warnings(dir, recovered)? {
        tracing::warn!("{warning}");
    }
    Ok(())
}

/// Returns one warning for each sign of a lost WAL tail in the data directory `dir`.
pub(crate) fn warnings(dir: &Path, recovered: &Recovered) -> Result<Vec<String>, OpenError> {
    let (log, tail, mut warnings) = (dir.join("log"), &recovered.tail, Vec::new());
    let cause = match tail.is_garbled {
        true => "No interrupted write explains them",
        false => {
            "A crash during a write leaves such bytes, and loses nothing that was acknowledged. \
             Otherwise the last block is damaged"
        }
    };
    // Segments after `tail.last` have no valid first batch, so their valid length is 0.
    for &(segment, len) in tail.segments.iter().filter(|(id, _)| Some(*id) >= tail.last) {
        let path = log.join(wal::segment_name(segment));
        let count = count_non_zero(&path, len).map_err(OpenError::read(&path))?;
        if count > 0 {
            warnings.push(format!(
                "{}: {count} non-zero bytes follow the end of the WAL at byte {len}, and are \
                 ignored. {cause}: {CONSEQUENCE}",
                path.display()
            ));
        }
    }
    match clean_shutdown::compare(dir, tail)? {
        Mark::Missing | Mark::Matches => {}
        Mark::Differs => warnings.push(format!(
            "{}: the WAL does not end where the last clean shutdown recorded its end: \
             {CONSEQUENCE}",
            log.display()
        )),
        Mark::Unreadable(problem) => warnings.push(format!(
            "{problem}, so a loss of the end of the WAL would go unnoticed: check the disk"
        )),
    }
    if let Some(lost) = wal_end::find_loss(dir, recovered)? {
        warnings.push(format!("{}: {lost}: {CONSEQUENCE}", log.display()));
    }
    if wal_end::is_in_doubt(dir) {
        warnings.push(format!(
            "{}: the WAL may have lost its end earlier, and the member has not caught up since: \
             {CONSEQUENCE}",
            log.display()
        ));
    }
    warnings.extend(newest::warning(dir)?);
    Ok(warnings)
}

fn count_non_zero(path: &Path, from: u64) -> io::Result<usize> {
    let mut file = BufReader::new(File::open(path)?);
    file.seek(SeekFrom::Start(from))?;
    let mut count = 0;
    loop {
        let bytes = file.fill_buf()?;
        if bytes.is_empty() {
            return Ok(count);
        }
        count += bytes.iter().filter(|&&byte| byte != 0).count();
        let len = bytes.len();
        file.consume(len);
    }
}

const CONSEQUENCE: &str =
    "the last writes may be lost unless another replica has them; check the disk";

#[cfg(test)]
mod tests {
    use std::fs;

    use ring_core::ids::SegmentId;
    use ring_core::wal::Tail;

    use super::*;

    /// Returns the warnings, without remedies, for segments with these contents and valid lengths.
    fn signs(segments: &[(&[u8], u64)]) -> Vec<String> {
        let (dir, mut tail) = (tempfile::tempdir().unwrap(), Tail::default());
        let log = dir.path().join("log");
        fs::create_dir(&log).unwrap();
        for (id, &(bytes, len)) in (1..).map(SegmentId).zip(segments) {
            fs::write(log.join(wal::segment_name(id)), bytes).unwrap();
            tail.segments.push((id, len));
            tail.last = (len > 0).then_some(id).or(tail.last);
        }
        let short = |text: &String| {
            let (_, text) = text.rsplit_once("/000000000000000").unwrap();
            text.split_once(", and").unwrap().0.to_owned()
        };
        warnings(dir.path(), &Recovered { tail, ..Recovered::default() })
            .unwrap()
            .iter()
            .map(short)
            .collect()
    }

    #[test]
    fn prepared_zeros_and_the_torn_end_of_an_earlier_start_are_no_sign() {
        assert_eq!(signs(&[(b"batch torn", 5), (b"batch\0\0\0", 5), (b"", 0)]), [""; 0]);
    }

    #[test]
    fn bytes_are_counted_beyond_zeros_and_in_segments_without_a_valid_batch() {
        let last = [b"batch", &[0; 20_000][..], b"ab\0c"].concat();
        let expected = [
            "1.log: 3 non-zero bytes follow the end of the WAL at byte 5",
            "2.log: 4 non-zero bytes follow the end of the WAL at byte 0",
        ];
        assert_eq!(signs(&[(&last, 5), (b"junk", 0)]), expected);
        assert_eq!(signs(&[(b"", 0), (b"junk", 0)]), expected[1..]);
    }
}
