//! Waits for the owner's answer to a hello. It may have all keys and buckets, so no fixed time is
//! enough for it.

use std::io;
use std::time::Duration;

use bytes::BytesMut;
use futures_util::StreamExt as _;
use tokio::io::AsyncRead;
use tokio::time::timeout;
use tokio_util::codec::{FramedRead, LengthDelimitedCodec};

/// How long the owner may send nothing in the first attempt, and in any attempt.
const SILENCE_FIRST: Duration = Duration::from_secs(8);
const SILENCE_MAX: Duration = Duration::from_secs(64);

/// How long the owner may send nothing. It does so while it encodes the welcome, so this time
/// doubles whenever it was too short.
pub(super) struct WelcomeTimeout(Duration);

impl WelcomeTimeout {
    pub(super) fn new() -> Self {
        Self(SILENCE_FIRST)
    }

    pub(super) fn duration(&self) -> Duration {
        self.0
    }

    /// Waits for the first frame for as long as its bytes keep arriving.
    pub(super) async fn receive(
        &mut self,
        frames: &mut FramedRead<impl AsyncRead + Unpin, LengthDelimitedCodec>,
    ) -> io::Result<BytesMut> {
        loop {
            let received = frames.read_buffer().len();
            if let Ok(frame) = timeout(self.0, frames.next()).await {
                self.0 = SILENCE_FIRST;
                return frame.ok_or(io::ErrorKind::UnexpectedEof)?;
            }
            if frames.read_buffer().len() == received {
                self.0 = SILENCE_MAX.min(2 * self.0);
                return Err(io::ErrorKind::TimedOut.into());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt as _;
    use headwater_uplink::codec;
    use tokio::io::{AsyncWriteExt as _, duplex};

    use super::*;

    const SHORT: Duration = Duration::from_millis(2);

    #[tokio::test]
    async fn a_welcome_outlasts_the_timeout_while_its_bytes_arrive() {
        let (mut owner, standby) = duplex(64);
        let mut frames = FramedRead::new(standby, codec::frames(64));
        let mut limit = WelcomeTimeout(SHORT);
        let mut welcome = pin!(limit.receive(&mut frames));
        owner.write_u32(3).await.unwrap();
        for byte in *b"abc" {
            assert!(welcome.as_mut().now_or_never().is_none());
            owner.write_u8(byte).await.unwrap();
            tokio::time::sleep(2 * SHORT).await;
        }
        assert_eq!(welcome.await.unwrap(), "abc");
    }

    #[tokio::test]
    async fn a_silent_owner_gets_more_time_in_each_attempt_until_it_answers() {
        let (mut owner, standby) = duplex(64);
        let mut frames = FramedRead::new(standby, codec::frames(64));
        let mut limit = WelcomeTimeout(SHORT);
        owner.write_u32(3).await.unwrap();
        for factor in [2, 4] {
            owner.write_u8(0).await.unwrap();
            let error = limit.receive(&mut frames).await.unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::TimedOut);
            assert_eq!(limit.duration(), factor * SHORT);
        }
        owner.write_u8(0).await.unwrap();
        limit.receive(&mut frames).await.unwrap();
        assert_eq!(limit.duration(), SILENCE_FIRST);
    }
}
