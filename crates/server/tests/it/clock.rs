//! Clocks that jump (`protocol.md` §14): windows are measured, instants are compared with
//! the calendar, and what the server says of time never goes back.

use headwater_engine::clock::{Clock as _, ManualClock};

use crate::support::{Headwater, eventually, get, head, offset, post, put};

pub(crate) const SECOND: u64 = 1_000;
pub(crate) const MINUTE: u64 = 60 * SECOND;
pub(crate) const HOUR: u64 = 3_600 * SECOND;
pub(crate) const DAY: u64 = 24 * HOUR;
/// 2026-12-01.
pub(crate) const START: u64 = 1_796_083_200_000;
/// 2038-01-19T03:14:08Z, the first second that a signed 32-bit number does not hold.
const YEAR_2038: u64 = 2_147_483_648_000;
/// 2100-03-01, the day behind the 28th of a February without a 29th.
const YEAR_2100: u64 = 4_107_542_400_000;

/// Where the wall clock goes, one after the other.
const JUMPS: [u64; 11] = [
    START + HOUR,
    START,
    START + DAY,
    START - DAY,
    START - HOUR,
    YEAR_2038 - 1,
    YEAR_2038,
    YEAR_2100,
    0,
    u64::MAX / 2,
    START,
];

/// A clock at [`START`], on a machine that has just booted.
pub(crate) fn manual_clock() -> ManualClock {
    ManualClock::with_uptime(START, 0)
}

/// Like [`eventually`], for compaction and purges. They pause between their steps, and on a clock
/// that stands still a pause never ends.
#[track_caller]
pub(crate) fn eventually_as_time_passes(
    clock: &ManualClock,
    what: &str,
    mut done: impl FnMut() -> bool,
) {
    eventually(what, || {
        clock.pass(10);
        done()
    });
}

fn status(server: &Headwater, path: &str) -> u16 {
    server.send(head(path)).status
}

#[test]
fn a_ttl_is_unaffected_by_wall_clock_jumps() {
    let clock = manual_clock();
    let server = Headwater::at(clock.clone());
    for (number, to) in JUMPS.into_iter().enumerate() {
        let path = format!("/demo/s{number}");
        server.send(put(&path).header("Stream-TTL", 10).text("x")).expect(201);
        clock.jump(to);
        clock.pass(9 * SECOND);
        assert_eq!(status(&server, &path), 200, "not early, with the clock at {to}");
        clock.pass(2 * SECOND);
        assert_eq!(status(&server, &path), 404, "and not late, with the clock at {to}");
    }
}

#[test]
fn expires_at_follows_the_wall_clock_and_expiry_is_final() {
    let clock = manual_clock();
    let server = Headwater::at(clock.clone());
    for (name, instant, at) in [
        ("near", "2026-12-01T01:00:00Z", START + HOUR),
        ("y2038", "2038-01-19T03:14:08Z", YEAR_2038),
        ("y2100", "2100-03-01T00:00:00Z", YEAR_2100),
    ] {
        clock.jump(START);
        let path = format!("/demo/{name}");
        server.send(put(&path).header("Stream-Expires-At", instant).text("x")).expect(201);
        clock.jump(START - DAY);
        assert_eq!(status(&server, &path), 200);
        clock.jump(at - 1);
        assert_eq!(status(&server, &path), 200, "not before {instant}");
        clock.jump(at);
        assert_eq!(status(&server, &path), 404, "at {instant}");
        clock.jump(START);
        assert_eq!(status(&server, &path), 404, "expiry is final");
    }
}

/// When a stream was made and last written to, as the listing has it.
fn times(server: &Headwater) -> (u64, u64) {
    let page = server.send(get("/demo/streams?prefix=s")).expect(200).value();
    let time = |name: &str| page["streams"][0][name].as_u64().unwrap();
    (time("created_at_ms"), time("last_write_at_ms"))
}

#[test]
fn timestamps_follow_the_wall_clock_across_jumps_and_restarts() {
    let clock = manual_clock();
    let mut server = Headwater::at(clock.clone());
    server.create("/demo/s", "text/plain", "");
    assert_eq!(times(&server), (START, START));
    // Once with the same machine up all the time, once with reboots.
    for reboots in [false, true] {
        for to in JUMPS {
            for restarts in [false, true] {
                clock.jump(to);
                if restarts {
                    server.restart();
                }
                clock.pass(SECOND);
                server.append("/demo/s", "text/plain", "x");
                let (made, wrote) = times(&server);
                assert_eq!(made, START);
                let wall = clock.wall().0;
                assert!(wrote.abs_diff(wall) <= SECOND, "{wrote}, with the clock at {wall}");
                if reboots {
                    clock.reboot();
                }
            }
        }
    }
    let bucket = server.send(get("/demo")).expect(200).value();
    assert_eq!(bucket["created_at_ms"], START);
    assert_eq!(server.send(get("/-/buckets")).value()["buckets"][0]["created_at_ms"], START);
    clock.jump(START + DAY);
    let made = server.send(put("/othr")).expect(201).value();
    assert_eq!(made["created_at_ms"], START + DAY);
}

/// What happens to a machine, and whether a window of an hour that began before survives it.
type Scenario = (&'static str, fn(&ManualClock, &mut Headwater), bool);

const SCENARIOS: [Scenario; 9] = [
    ("set while it ran", |clock, _| clock.jump(START + 3 * HOUR), true),
    ("suspended while it ran", |clock, _| clock.sleep(8 * HOUR), true),
    (
        "set while it was down",
        |clock, server| server.restart_after(|| clock.jump(START + DAY)),
        true,
    ),
    ("down for long", |clock, server| server.restart_after(|| clock.pass(2 * HOUR)), false),
    ("down while it slept", |clock, server| server.restart_after(|| clock.sleep(2 * HOUR)), false),
    ("down for a moment", |clock, server| server.restart_after(|| clock.pass(30 * MINUTE)), true),
    (
        "set, and rebooted",
        |clock, server| {
            clock.jump(START + 3 * HOUR);
            server.restart_after(|| {
                clock.reboot();
                clock.pass(30 * MINUTE);
            });
        },
        true,
    ),
    (
        "set back, and rebooted for long",
        |clock, server| {
            clock.jump(START - DAY);
            server.restart_after(|| {
                clock.reboot();
                clock.pass(2 * HOUR);
            });
        },
        false,
    ),
    (
        "rebooted without a clock",
        |clock, server| {
            server.restart_after(|| {
                clock.reboot();
                clock.jump(0);
            });
            clock.jump(START + HOUR / 2);
        },
        true,
    ),
];

#[test]
fn neither_suspend_nor_a_clock_change_shortens_a_ttl() {
    for (scenario, happens, survives) in SCENARIOS {
        let clock = manual_clock();
        let mut server = Headwater::at(clock.clone());
        server.send(put("/demo/s").header("Stream-TTL", 3600).text("x")).expect(201);
        clock.pass(2 * SECOND);
        happens(&clock, &mut server);
        // Once more, since a step may only show at the next start.
        for _ in 0..2 {
            clock.pass(SECOND);
            assert_eq!(status(&server, "/demo/s") == 200, survives, "{scenario}");
            server.restart();
        }
    }
}

#[test]
fn timestamps_recover_after_a_start_with_a_clock_years_ahead() {
    let clock = manual_clock();
    let mut server = Headwater::at(clock.clone());
    server.restart_after(|| {
        clock.reboot();
        clock.jump(YEAR_2100);
    });
    server.create("/demo/then", "text/plain", "x");
    clock.jump(START + HOUR);
    for restarts in [false, true] {
        if restarts {
            clock.reboot();
            server.restart();
        }
        server.send(put("/demo/s").text("x"));
        assert_eq!(times(&server), (START + HOUR, START + HOUR));
    }
}

#[test]
fn an_echoed_stream_cursor_always_increases() {
    let clock = manual_clock();
    let server = Headwater::at(clock.clone());
    server.send(put("/demo/s").text("x")).expect(201);
    let mut cursor = String::from("0");
    for to in JUMPS {
        clock.jump(to);
        let at = offset(0);
        let path = format!("/demo/s?offset={at}&live=long-poll&cursor={cursor}");
        let next = server.send(get(path)).expect(200).need("stream-cursor").to_owned();
        let number = |text: &str| text.parse::<u64>().unwrap();
        assert!(number(&next) > number(&cursor), "{next} after {cursor}, with the clock at {to}");
        cursor = next;
    }
    server.send(post("/demo/s").text("y")).expect(204);
}
