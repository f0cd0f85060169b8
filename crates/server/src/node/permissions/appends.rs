//! The permissions of an append to many streams. Its route checks only that the request may append
//! to some stream of the bucket, so the handler can submit only [`CheckedAppends`].

use headwater_core::access::{Action, Subject};
use headwater_core::ids::StreamName;
use headwater_core::multi_append::{MultiAppend, StreamAppend};
use headwater_core::refusal::Refusal;
use headwater_engine::{MultiOutcome, ReserveMemory};

use super::Permissions;
use crate::http::Failure;
use crate::http::response::stream_failure::header_members;
use crate::node::EngineHandle;
use crate::node::engine_handle::append::Sent;

/// The permitted appends of a request. The handler can remove appends, but not add any.
pub(crate) struct CheckedAppends(MultiAppend);

impl Permissions<'_> {
    /// Checks each append, and removes the denied ones. Also returns their positions in the
    /// request, with their denials. An atomic request loses all its appends at its first denial,
    /// which then is the failure of the request.
    pub(crate) async fn appends(
        self,
        mut request: MultiAppend,
    ) -> Result<(CheckedAppends, Vec<(usize, Failure)>), Failure> {
        let unread = |action, needs: fn(&StreamAppend) -> bool| {
            let appends = request.appends.iter().filter(|append| needs(append));
            self.unread_bucket(action, appends.map(StreamAppend::name))
        };
        let to_write = unread(Action::Append, |_| true);
        self.read_for(to_write.or_else(|| unread(Action::Create, StreamAppend::may_create)))
            .await?;
        self.read_for(unread(Action::Create, |it| it.append().close || it.attrs().is_some()))
            .await?;

        let mut denials = Vec::new();
        for (index, append) in request.appends.iter().enumerate() {
            match self.check_append(append) {
                Ok(()) => {}
                Err(denial) if request.is_atomic => {
                    denials.push((index, of_append(denial, index, append.name())));
                    request.appends.clear();
                    break;
                }
                Err(denial) => denials.push((index, denial)),
            }
        }
        let mut checked = CheckedAppends(request);
        let mut denied = denials.iter().map(|(index, _)| *index).peekable();
        checked.retain(|index| denied.next_if_eq(&index).is_none());
        Ok((checked, denials))
    }

    fn check_append(self, append: &StreamAppend) -> Result<(), Failure> {
        let stream = Subject::Stream(append.name());
        self.check(Action::Append, stream)?;
        if append.may_create() {
            self.check(Action::Create, stream)
        } else if append.attrs().is_some() {
            self.check_beyond_append(append.name(), "Setting attributes")
        } else if append.append().close {
            self.check_close(append.name())
        } else {
            Ok(())
        }
    }
}

impl CheckedAppends {
    pub(crate) fn request(&self) -> &MultiAppend {
        &self.0
    }

    /// Keeps the appends whose index `keeps` accepts.
    pub(crate) fn retain(&mut self, mut keeps: impl FnMut(usize) -> bool) {
        let mut indices = 0..;
        self.0.appends.retain(|_| indices.next().is_some_and(&mut keeps));
    }

    /// Appends them. On the owner, this calls `check_bucket` first, and then `reserve`.
    pub(crate) fn submit(
        self,
        engine: &EngineHandle,
        sent: &[Sent],
        check_bucket: impl FnOnce() -> Result<(), Refusal>,
        reserve: ReserveMemory<'_>,
    ) -> impl Future<Output = Result<MultiOutcome, Failure>> {
        engine.multi_append(self.0, sent, check_bucket, reserve)
    }
}

/// The failure of an atomic request by its append at `index`.
pub(crate) fn of_append(failure: Failure, index: usize, name: &StreamName) -> Failure {
    let (mut problem, headers) = failure.into_problem();
    problem.extra.extend([("index", index.into()), ("stream", name.local().into())]);
    problem.extra.extend(header_members(&headers));
    Failure::Problem(problem, headers)
}
