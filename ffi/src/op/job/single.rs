//! The operations on one job, which is named by its id or by its ref.

use std::time::Duration;

use bytes::Bytes;
use libring::{Error, Failure, JobInfo, LogId, Queue, Refused};

use super::encode;
use crate::error::Fault;

#[derive(Debug)]
pub(super) enum JobName {
    Id(LogId),
    Ref(Bytes),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum JobCall {
    Get,
    Retry,
    Remove,
    Cancel,
    Wait,
    /// A later page has the parent's id and the index of its first child, because a ref may name
    /// another job by then.
    Children(Option<(LogId, u32)>),
}

impl JobName {
    pub(super) fn read(id: &str, reference: Option<&[u8]>) -> Result<Self, Fault> {
        let what = match (id.parse().ok(), reference) {
            (Some(id), None) => return Ok(Self::Id(id)),
            (_, Some(name)) if id.is_empty() => return Ok(Self::Ref(Bytes::copy_from_slice(name))),
            (_, Some(_)) => "both a job's id and its ref: give one of them",
            (None, None) => "a job's id: write MS-SEQ, or pass a name as the option ref",
        };
        Err(Error::Refused(Refused::Invalid { what }).into())
    }
}

impl JobCall {
    /// Reads a cursor that [`encode::children`] has written.
    pub(super) fn children(cursor: &str) -> Result<Self, Fault> {
        let parse = |(parent, from): (&str, &str)| parent.parse().ok().zip(from.parse().ok());
        match cursor.split_once('/').and_then(parse) {
            None if !cursor.is_empty() => {
                Err(Fault::invalid("a cursor of children: pass that of the previous page"))
            }
            position => Ok(Self::Children(position)),
        }
    }

    /// Returns the fields `a` and `data` of DONE. `within` limits a wait.
    pub(super) async fn run(
        self,
        queue: &Queue,
        job: JobName,
        within: Duration,
    ) -> Result<(u64, Bytes), Error> {
        let found = |job: Option<JobInfo>| encode::jobs(job.as_slice(), None);
        let whether = |is_so: bool| (is_so.into(), Bytes::new());
        match (self, job) {
            (Self::Get, JobName::Id(id)) => queue.get(id).await.map(found),
            (Self::Get, JobName::Ref(name)) => queue.get_by_ref(name).await.map(found),
            (Self::Retry, JobName::Id(id)) => queue.retry(id).await.map(whether),
            (Self::Retry, JobName::Ref(name)) => queue.retry_by_ref(name).await.map(whether),
            (Self::Remove, JobName::Id(id)) => queue.remove(id).await.map(whether),
            (Self::Remove, JobName::Ref(name)) => queue.remove_by_ref(name).await.map(whether),
            (Self::Cancel, JobName::Id(id)) => queue.cancel(id).await.map(whether),
            (Self::Cancel, JobName::Ref(name)) => queue.cancel_by_ref(name).await.map(whether),
            (Self::Wait, JobName::Id(id)) => queue.wait(id, within).await.map(found),
            (Self::Wait, JobName::Ref(name)) => queue.wait_by_ref(name, within).await.map(found),
            (Self::Children(None), JobName::Id(id)) => {
                queue.child_page(id, 0).await.map(encode::children)
            }
            (Self::Children(None), JobName::Ref(name)) => {
                queue.child_page_by_ref(name, 0).await.map(encode::children)
            }
            (Self::Children(Some((parent, from))), _) => {
                let page = queue.child_page(parent, from).await?.ok_or(Failure::Interrupted)?;
                Ok(encode::children(Some(page)))
            }
        }
    }
}
