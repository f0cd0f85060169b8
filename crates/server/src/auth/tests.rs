//! Measures whether the duration of a refusal reveals how much of a secret was guessed. Many
//! guesses of two kinds are tried in random order, and a test shows whether their mean times
//! differ. The method is from "Dude, is my code constant time?" (Reparaz, Balasch and Verbauwhede,
//! 2017).

use std::hint::black_box;
use std::sync::Arc;
use std::time::Instant;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use headwater_core::ids::{NodeTime, StreamName, WallTime};
use headwater_core::state::Now;
use headwater_os::random;

use super::{Auth, RootKey, Rules, Scopes, Token, hash, sign, token};

/// The number of guesses for each secret.
const SAMPLES: usize = 1_000_000;

/// The number of guesses that are prepared in advance, so that only the check is measured.
const BATCH: usize = 1_000;

/// Above this value of t, two means differ. Chance alone exceeds it once in 150,000 times.
const T_MAX: f64 = 4.5;

/// The fractions of the samples that are compared, in percent, without the slowest ones.
/// Interruptions would hide small differences.
const KEPT: [usize; 5] = [100, 99, 90, 70, 50];

/// The durations of the two kinds of guesses, in nanoseconds.
type Times = [Vec<f64>; 2];

/// A guess of 32 bytes: either only the last byte is wrong, or all are random.
fn guess(secret: &[u8; 32], is_close: bool) -> [u8; 32] {
    let mut guess = *secret;
    if is_close {
        guess[31] ^= 1;
    } else {
        guess = random_bytes();
    }
    guess
}

fn random_bytes() -> [u8; 32] {
    let mut bytes = [0; 32];
    for part in bytes.chunks_mut(8) {
        part.copy_from_slice(&random::number().to_le_bytes());
    }
    bytes
}

/// The largest |t| over all fractions of the samples.
fn leak<G>(make: impl Fn(bool) -> G, check: impl Fn(&G) -> bool) -> f64 {
    let mut times = Times::default();
    for _ in 0..SAMPLES / BATCH {
        let guesses: Vec<(bool, G)> =
            (0..BATCH).map(|_| random::number() & 1 == 1).map(|kind| (kind, make(kind))).collect();
        for (is_close, guess) in &guesses {
            let began = Instant::now();
            let is_right = black_box(check(black_box(guess)));
            let took = began.elapsed();
            assert!(!is_right, "a wrong secret is taken");
            times[usize::from(*is_close)].push(f64::from(took.subsec_nanos()));
        }
    }
    let mut all = times.concat();
    all.sort_by(f64::total_cmp);
    let slowest = |percent| all[(all.len() - 1) * percent / 100];
    KEPT.iter().map(|percent| welch(&times, slowest(*percent)).abs()).fold(0.0, f64::max)
}

/// Welch's t of the samples below a duration.
fn welch(times: &Times, slowest: f64) -> f64 {
    let [(one, one_error), (other, other_error)] = times.each_ref().map(|times| {
        let kept: Vec<f64> = times.iter().copied().filter(|time| *time <= slowest).collect();
        let count = f64::from(u32::try_from(kept.len()).expect("a few millions"));
        let mean = kept.iter().sum::<f64>() / count;
        let variance = kept.iter().map(|time| (time - mean).powi(2)).sum::<f64>() / (count - 1.0);
        (mean, variance / count)
    });
    (one - other) / (one_error + other_error).sqrt()
}

#[test]
fn a_later_copy_of_a_revoked_key_does_not_continue_its_responses() {
    let auth = Arc::new(Auth::new(Rules::default(), Box::new(|_bucket| None), 0).unwrap());
    let token = Token::random();
    let wall = WallTime(1);
    let key = |at| Some(token.key("", &Scopes::all(), None, Now::new(NodeTime(at), wall)));
    auth.reload_one(token.id, || key(1));
    let watch = auth.principal_of(token.reveal(), wall).unwrap().watch(wall);
    auth.reload_one(token.id, || key(1));
    assert!(!watch.is_over());
    auth.reload_one(token.id, || None);
    auth.reload_one(token.id, || key(2));
    assert!(watch.is_over());
}

#[test]
#[ignore = "a measurement, for an optimised build: docs/testing.md has the command"]
fn refusal_timing_does_not_depend_on_the_secret() {
    let now = Now::new(NodeTime(1), WallTime(1));
    let (key, root) = (Token::random(), random_bytes());
    let as_text = |bytes: &[u8; 32]| URL_SAFE_NO_PAD.encode(bytes);
    let rules = Rules { root: RootKey::new(&as_text(&root)), ..Rules::default() };
    let auth = Arc::new(Auth::new(rules, Box::new(|_bucket| None), 64 << 20).unwrap());
    auth.reload(|| vec![key.key("", &Scopes::all(), None, now)]);
    let is_taken = |token: &String| auth.principal_of(token, now.wall).is_ok();

    let secret_of = |text: &str| -> [u8; 32] {
        URL_SAFE_NO_PAD.decode(&text[text.len() - 43..]).unwrap().try_into().unwrap()
    };
    let with_secret =
        |text: &str, secret: &[u8; 32]| [&text[..text.len() - 43], &as_text(secret)].concat();
    let key_secret = secret_of(key.reveal());
    let name = StreamName::from_stored("demo/a").unwrap();
    let link = sign(key.reveal(), &name, 1_900_000_000).unwrap();
    let signature = secret_of(&link);
    let kept = hash(key.reveal());
    assert!(is_taken(&key.reveal().to_owned()) && is_taken(&as_text(&root)));
    assert!(auth.link(&link, now.wall).is_ok());

    let measured = [
        ("API key", leak(|kind| with_secret(key.reveal(), &guess(&key_secret, kind)), is_taken)),
        ("root key", leak(|kind| as_text(&guess(&root, kind)), is_taken)),
        (
            "signed link",
            leak(
                |kind| with_secret(&link, &guess(&signature, kind)),
                |link| auth.link(link, now.wall).is_ok(),
            ),
        ),
        (
            "hashes of secrets",
            leak(
                |kind| headwater_core::access::KeyHash(guess(&kept.0, kind)),
                |guess| token::equal(guess, &kept),
            ),
        ),
    ];
    // A naive string comparison, which shows that the measurement detects leaks.
    let known = key.reveal().to_owned();
    let naive = leak(
        |kind| with_secret(key.reveal(), &guess(&key_secret, kind)),
        |guess| *guess == *black_box(&known),
    );
    for (what, t) in measured.iter().chain([&("naive ==", naive)]) {
        println!("{what}: |t| = {t:.1}");
    }
    assert!(naive > T_MAX, "the measurement sees nothing: {naive}");
    for (what, t) in measured {
        assert!(t < T_MAX, "{what}: |t| = {t}");
    }
}

#[test]
fn welch_t_test_separates_different_means_from_equal_ones() {
    // Two means, 1 apart, of 100 samples each with a variance of 1: 1 / sqrt(2 / 100).
    let around = |mean: f64| (0..100).map(|i| mean + if i % 2 == 0 { 1.0 } else { -1.0 }).collect();
    let t = welch(&[around(6.0), around(5.0)], 100.0);
    assert!((t - 7.0).abs() < 0.1, "{t}");
    assert!(welch(&[around(5.0), around(5.0)], 100.0).abs() < 0.001);
    // Samples above the limit are ignored.
    let late = [around(5.0), vec![1000.0; 50]].concat();
    assert!(welch(&[late, around(5.0)], 100.0).abs() < 0.001);
}
