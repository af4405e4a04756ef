//! The next step of a replacement, without I/O. It depends only on which files exist, so a start
//! after a crash takes the same steps as the start that began the replacement.

/// The files of a data directory that show how far a replacement has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Layout {
    pub(super) has_intent: bool,
    pub(super) has_marker: bool,
    /// Whether the old marker is in the folder. From then on, the replacement must be finished.
    pub(super) has_moved_marker: bool,
    /// Whether the new WAL is still under its temporary name. Until then, all data files are old.
    pub(super) has_staged_wal: bool,
    /// One of the data files outside the folder.
    pub(super) data_file: Option<&'static str>,
    pub(super) has_store: bool,
}

/// A change that a crash leaves either complete or repeatable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Removes the preparations of a replacement that has moved nothing. Its checks are outdated,
    /// and a person may have repaired the directory since.
    Abandon,
    Move(&'static str),
    InstallWal,
    MakeStore,
    WriteMarker,
    /// Turns the intent into the record of the last replacement.
    Conclude,
}

impl Layout {
    /// Returns `None` if no replacement is unfinished.
    pub(super) fn next_step(self) -> Option<Step> {
        if !self.has_moved_marker {
            let is_prepared = self.has_intent || self.has_staged_wal;
            return (self.has_marker && is_prepared).then_some(Step::Abandon);
        }
        self.has_intent.then(|| match self {
            Self { has_staged_wal: true, .. } => {
                self.data_file.map_or(Step::InstallWal, Step::Move)
            }
            // A person may have put a marker back.
            Self { has_store: false, .. } => Step::MakeStore,
            Self { has_marker: true, .. } => Step::Conclude,
            Self { .. } => Step::WriteMarker,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_marker_returns_only_after_the_old_files_have_gone_and_the_new_ones_exist() {
        let mut layout = Layout {
            has_intent: true,
            has_moved_marker: true,
            has_staged_wal: true,
            data_file: Some("log"),
            has_store: true,
            ..Layout::default()
        };
        let mut steps = Vec::new();
        while let Some(step) = layout.next_step() {
            steps.push(step);
            match step {
                Step::Move("log") => layout.data_file = Some("store"),
                Step::Move(_) => (layout.data_file, layout.has_store) = (None, false),
                Step::InstallWal => {
                    (layout.data_file, layout.has_staged_wal) = (Some("log"), false)
                }
                Step::MakeStore => layout.has_store = true,
                Step::WriteMarker => layout.has_marker = true,
                Step::Conclude | Step::Abandon => layout.has_intent = false,
            }
        }
        let new = [Step::InstallWal, Step::MakeStore, Step::WriteMarker, Step::Conclude];
        assert_eq!(steps, [&[Step::Move("log"), Step::Move("store")][..], &new].concat());
    }

    #[test]
    fn a_marker_that_returns_early_skips_no_store() {
        let marked = Layout { has_marker: true, has_moved_marker: true, ..Layout::default() };
        assert_eq!(Layout { has_intent: true, ..marked }.next_step(), Some(Step::MakeStore));
    }

    #[test]
    fn an_intent_alone_moves_nothing() {
        let sound = Layout { has_marker: true, data_file: Some("log"), ..Layout::default() };
        assert_eq!(sound.next_step(), None);
        assert_eq!(Layout { has_moved_marker: true, ..sound }.next_step(), None);
        for (has_intent, has_staged_wal) in [(true, true), (true, false), (false, true)] {
            let prepared = Layout { has_intent, has_staged_wal, ..sound };
            assert_eq!(prepared.next_step(), Some(Step::Abandon));
        }
    }
}
