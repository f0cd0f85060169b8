//! The messages between a standby and the owner.

use std::fmt::Debug;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use headwater_core::ids::Offset;
use headwater_uplink::wire::{Hello, ToOwner, ToStandby, Welcome};
use headwater_uplink::{Client, codec};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The input is one message without its length. What is decoded must be encoded without a loss, and
/// a standby must survive any update.
pub(crate) fn run(data: &[u8]) {
    round_trip::<Hello>(data);
    round_trip::<Welcome>(data);
    round_trip::<ToOwner>(data);
    let Some(message) = round_trip::<ToStandby>(data) else { return };
    let client = Client::new(0, Duration::ZERO);
    client.receive(message.clone(), Duration::ZERO);
    if let ToStandby::Update(_, Ok(stream), Some(piece)) = message {
        let (from, to) = (Offset(piece.offset.0.saturating_add(1)), piece.end());
        let read = pin!(client.read(stream.incarnation(), from, to));
        if let Poll::Ready(Ok(rest)) = read.poll(&mut Context::from_waker(Waker::noop())) {
            assert!(piece.bytes[piece.bytes.len().min(1)..].starts_with(&rest.bytes));
        }
    }
}

fn round_trip<T: Serialize + DeserializeOwned + Debug>(data: &[u8]) -> Option<T> {
    let (message, mut bytes) = (codec::decode::<T>(data).ok()?, Vec::new());
    codec::encode(&message, &mut bytes).expect("a decoded message can be encoded");
    let again: T = codec::decode(&bytes[size_of::<u32>()..]).expect("an encoded message is valid");
    assert_eq!(format!("{again:?}"), format!("{message:?}"));
    Some(message)
}
