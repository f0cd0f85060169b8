//! What Headwater's command line needs beyond the public interface. Each version may change it.

use headwater_connector::Connector;

pub use crate::blocking::{Exchange, Hop, RawError, Sent};
use crate::blocking::{Headwater, RawRequest, Redirects};
pub use crate::form::ResponseForm;
pub use crate::message::push_frame;
pub use crate::page::{PageLength, offset_number};
pub use crate::pin::IncarnationPin;
pub use crate::position::{PageEnd, Position};
pub use crate::redirect::Destination;
use crate::redirect::Trust;
use crate::retry::Kind;
pub use crate::retry::{Backoff, Patience, Schedule};
pub use crate::short_wait::SHORT_WAIT;
use crate::transport::Transport;
pub use crate::transport::{IdleConnections, is_dead};

/// `client` with the connections of `connector`. Its credential follows redirects to each port of
/// its host.
pub fn connect(client: Headwater, connector: Connector, idle: IdleConnections) -> Headwater {
    client.with_settings(|settings| {
        settings.transport = Transport::hyper(connector, idle);
        settings.trust = Trust::Host;
    })
}

/// Calls `send` for `request`, and for each redirect. A success must have `form`, and agree with
/// the `json` that was sent, if any.
pub fn exchange<E>(
    request: &RawRequest,
    form: ResponseForm,
    json: &[u8],
    send: impl FnMut(Hop) -> Result<Sent, E>,
) -> Exchange<E> {
    Exchange::run(&request.0, Redirects::Followed, send).checked(&request.0, form, json)
}

/// Whether an operation without a limit on retries is repeated after this refusal.
pub fn is_retryable(status: u16, code: Option<&str>) -> bool {
    Kind::of_refusal(status, code) != Kind::Final
}
