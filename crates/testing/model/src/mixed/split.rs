//! Split cases: mixed cases in which fences go up and are lifted, until the bucket moves away. A
//! refused request must change nothing, and the background work must go on after each fence.

use headwater_core::ids::BucketId;
use headwater_core::split::{Side, SplitStep};
use headwater_core::values::{Cluster, Split, SplitPhase};
use serde_json::{Value, json};

use super::case::Case;
use crate::ask::{ANY, Expect, NAME_CLAIM};
use crate::check::check;
use crate::generate;
use crate::rng::Rng;

const TARGET: &str = "s3://store/target";
/// The requests of each fence, and after the move.
const REFUSED_REQUESTS: usize = 12;

impl Case {
    /// Raises a fence for a while, and cancels the split.
    pub(super) fn interrupt(&mut self, rng: &mut Rng<'_>) -> Result<(), String> {
        if !self.fence() {
            return Ok(());
        }
        let ms = 100 * rng.below(50);
        self.host.pass(ms);
        self.model.pass(ms);
        self.refuse(rng, &Expect::problem(503, "UNAVAILABLE"))?;
        self.host.split([SplitStep::Lift, SplitStep::Cancel, SplitStep::Close]);
        self.note(format_args!("the fence is lifted"));
        // A subscription rests for a second after a refused wake.
        self.pass(1_000)
    }

    /// Ends the case. The answers must be the same before and after the drop.
    pub(super) fn move_away(&mut self, rng: &mut Rng<'_>) -> Result<(), String> {
        if !self.fence() {
            return Ok(());
        }
        let moved = Expect::problem(421, "BUCKET_MOVED");
        let moved = moved.with("link", format!("<{TARGET}>; rel=\"alternate\""));
        for step in [SplitStep::Finish(Side::Source), SplitStep::Audited] {
            self.host.split([step]);
            self.refuse(rng, &moved)?;
        }
        self.model.coverage.count("split: bucket moves", true);
        if self.host.is_empty() { Ok(()) } else { Err("the drop leaves data behind".to_owned()) }
    }

    /// Returns false if the case has no bucket.
    fn fence(&mut self) -> bool {
        let buckets = self.model.bucket_ids();
        let Some(Ok(bucket)) = buckets.first().map(|id| BucketId::parse(id)) else { return false };
        self.note(format_args!("a fence goes up"));
        let split = Split {
            source: Cluster { id: 1, url: "s3://store/source".into() },
            target: Cluster { id: 2, url: TARGET.into() },
            buckets: [bucket].into(),
            duplicates_keys: false,
            phase: SplitPhase::Copy,
        };
        self.host.split([SplitStep::Begin(split), SplitStep::Fence(1)]);
        true
    }

    /// Sends random requests that the model does not get, between background work.
    fn refuse(&mut self, rng: &mut Rng<'_>, refusal: &Expect) -> Result<(), String> {
        for _ in 0..REFUSED_REQUESTS {
            self.host.maintain()?;
            self.host.deliver()?;
            let (ask, mut expect) =
                (generate::mixed::ask(rng, &self.model, &self.scope), refusal.clone());
            if ask.subscription().is_some_and(|(_, verb)| verb == NAME_CLAIM) {
                // It is not about one bucket, and only leaves that out.
                let mut none = json!({ "wakes": [], "streams": {}, "ready": ANY });
                (none["cluster"], none["neighbors"]) = (Value::Null, json!([]));
                expect = Expect::json(200, none).with("preference-applied", "wait=0");
            }
            expect.headers.retain(|(name, _)| ask.method != "HEAD" || *name != "content-type");
            let answer = self.send(&ask, &expect)?;
            // A malformed request may be refused for that.
            if answer.status != 400 || self.model.clone().answer(&ask).status != 400 {
                check(&answer, &ask, &expect, self.host.address())?;
            }
            // The body of a refused request may be unread.
            self.connection = None;
        }
        Ok(())
    }
}
