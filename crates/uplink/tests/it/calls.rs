//! What becomes of the calls of a standby.

use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt as _;
use headwater_core::ids::{Incarnation, Offset, Record, Revision, StreamId};
use headwater_uplink::wire::{Answer, Call, Piece, ToOwner, ToStandby};
use headwater_uplink::{Client, Fault, SILENCE_MAX};

const START: Duration = Duration::ZERO;

fn sent(client: &Client) -> Vec<ToOwner> {
    std::iter::from_fn(|| client.next_message()).collect()
}

#[test]
fn only_a_call_that_the_owner_may_have_accepted_is_unanswered_when_the_uplink_ends() {
    for (bye, second) in [(Some(1), Fault::Unsent), (None, Fault::Unanswered)] {
        let client = Client::new(0, START);
        let call = || client.call(None, Call::Confirm);
        let mut calls = vec![call(), call()];
        assert_eq!(sent(&client).len(), 2);
        calls.push(call());
        if let Some(last) = bye {
            client.receive(ToStandby::Bye(last, None), START);
        }
        assert_eq!(client.is_usable(), bye.is_none());
        client.close();
        calls.push(call());
        let faults: Vec<_> = calls.into_iter().filter_map(|it| it.now_or_never()?.err()).collect();
        assert_eq!(faults, [Fault::Unanswered, second, Fault::Unsent, Fault::Unsent]);
    }
}

#[test]
fn calls_above_the_limit_wait_for_a_reply_and_a_ping_does_not() {
    let client = Client::new(0, START);
    let _calls: Vec<_> = (0..10_000).map(|_| client.call(None, Call::Confirm)).collect();
    assert_eq!(sent(&client).len(), 8192);
    client.tick(START);
    assert!(matches!(sent(&client)[..], [ToOwner::Ping(_)]));
    client.receive(ToStandby::Reply(5, Ok(Answer::Done)), START);
    assert!(matches!(sent(&client)[..], [ToOwner::Call(8193, ..)]));
}

#[test]
fn a_reader_of_a_later_revision_shares_no_call_and_no_piece() {
    let client = Client::new(0, START);
    let read = |redactions| {
        let stream = Incarnation { stream: StreamId(1), revision: Revision::after(redactions) };
        client.read(stream, Offset(0), Offset(2))
    };
    let (mut original, mut redacted) = (pin!(read(0)), pin!(read(1)));
    assert!((&mut original).now_or_never().is_none() && (&mut redacted).now_or_never().is_none());
    assert_eq!(sent(&client).len(), 2);
    let piece = Piece { offset: Offset(0), record: Record(0), bytes: "ab".into(), ends: vec![2] };
    client.receive(ToStandby::Reply(1, Ok(Answer::Piece(piece))), START);
    assert!(original.now_or_never().is_some());
    assert!(redacted.now_or_never().is_none() && read(2).now_or_never().is_none());
}

#[test]
fn readers_of_the_same_messages_share_one_call_and_later_ones_need_none() {
    let client = Client::new(0, START);
    let read = |from| client.read(Incarnation::original(StreamId(1)), Offset(from), Offset(4));
    let (mut first, mut second) = (pin!(read(0)), pin!(read(0)));
    assert!((&mut first).now_or_never().is_none() && (&mut second).now_or_never().is_none());
    assert_eq!(sent(&client).len(), 1);
    let piece =
        Piece { offset: Offset(0), record: Record(0), bytes: "abcd".into(), ends: vec![2, 4] };
    client.receive(ToStandby::Reply(1, Ok(Answer::Piece(piece.clone()))), START);
    assert_eq!(
        [first.now_or_never(), second.now_or_never()],
        [Some(Ok(piece.clone())), Some(Ok(piece))]
    );
    let rest = Piece { offset: Offset(2), record: Record(1), bytes: "cd".into(), ends: vec![2] };
    assert_eq!((read(2).now_or_never(), sent(&client).len()), (Some(Ok(rest)), 0));
}

#[test]
fn an_uplink_is_usable_for_two_seconds_after_the_sending_of_an_answered_ping() {
    let (client, at) = (Client::new(0, START), Duration::from_millis);
    assert!(client.tick(at(2_000)) && !client.is_usable());
    for (pong, is_usable) in [(None, false), (Some(at(100)), false), (Some(at(101)), true)] {
        client.receive(ToStandby::Pong(pong), at(2_100));
        assert_eq!(client.is_usable(), is_usable, "{pong:?}");
    }
    assert!(client.tick(at(2_099) + SILENCE_MAX) && !client.tick(at(2_100) + SILENCE_MAX));
}

#[test]
fn a_dropped_reader_leaves_although_its_join_has_no_reply_yet() {
    let client = Client::new(0, START);
    assert!(client.watch(StreamId(1)).now_or_never().is_none());
    let messages = sent(&client);
    assert!(matches!(messages[..], [ToOwner::Call(_, _, Call::Join(_, 1)), ToOwner::Leave(_, 0)]));
}

#[test]
fn a_bye_with_a_successor_also_ends_the_calls() {
    let client = Client::new(0, START);
    client.receive(ToStandby::Bye(0, Some(7)), START);
    assert!(!client.is_usable());
}
