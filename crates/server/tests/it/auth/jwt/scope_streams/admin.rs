//! Who may change a scope stream, and for whose rate that counts.

use headwater_core::access::{ScopeStreamTemplate, ScopeTemplate, Scopes};
use headwater_server::auth::Rules;
use headwater_server::limits::Rate;
use serde_json::json;

use super::{LIST, Site, append_many, detail, statuses};
use crate::auth::{ROOT, bearer, token};
use crate::subscriptions::{Subscription, pull};
use crate::support::{Request, delete, get, head, offset, post, put};

const ORDINARY: &str = "demo:read,append,create,delete,snapshot,subscribe";

/// Each kind of request that changes the list of `ada`, or begins another one.
fn changes() -> Vec<Request> {
    let mut wakes = pull("a*");
    wakes["wake_stream"] = "scopes.ada".into();
    let atomic =
        json!({ "atomic": true, "appends": [{ "stream": "scopes.ada", "messages": [1] }] });
    vec![
        post(LIST).json("1"),
        post(format!("/ds{LIST}")).json("1"),
        post("/demo/scopes%2Eada").json("1"),
        post(format!("{LIST}/append-batch")).json("1"),
        post("/-/append/demo").json(atomic.to_string()),
        put("/demo/scopes.bob").json(""),
        put("/demo/scopes.eve").header("Stream-Forked-From", "/demo/a"),
        put("/demo/copy").header("Stream-Forked-From", LIST),
        put(format!("{LIST}/attrs")).json("{}"),
        put(format!("{LIST}/retention-rule")).header("Stream-Retention", "max-messages=1"),
        put(format!("{LIST}/snapshot/{}", offset(0))).json("{}"),
        put(format!("{LIST}/retention/{}", offset(0))),
        delete(format!("{LIST}/snapshot/{}", offset(0))),
        Subscription("/-/subscriptions/demo/s").put(&wakes),
        post(LIST).header("Stream-Closed", "true"),
        delete(LIST),
    ]
}

#[test]
fn each_change_of_a_scope_stream_and_each_fork_from_it_needs_admin() {
    let site = Site::with(|config| {
        config.auth.as_mut().unwrap().anonymous = Scopes::parse(ORDINARY).unwrap();
    });
    site.share(&["demo:read,append,create,delete,snapshot", "demo/scopes.ada:admin"]);
    let ordinary = token(&site.server, &[ORDINARY]);
    for request in changes() {
        assert_eq!(site.server.send(request.clone()).status, 401, "{request:?}");
        for credential in [&ordinary, &site.ada] {
            let answer = site.server.send(bearer(request.clone(), credential));
            assert!(detail(answer).contains("needs the action admin"), "{request:?}");
        }
    }
    site.server.send(bearer(get(LIST), &ordinary)).expect(200);
    let both =
        json!([{ "stream": "a", "messages": [1] }, { "stream": "scopes.ada", "messages": [1] }]);
    assert_eq!(statuses(site.ada(append_many(&both)), "results"), [204, 403]);

    let backend = token(&site.server, &["demo/scopes.*:admin"]);
    for request in changes() {
        let status = site.server.send(bearer(request.clone(), &backend)).status;
        assert!(![401, 403].contains(&status), "{request:?}");
    }
}

#[test]
fn settings_with_which_a_user_could_get_the_scopes_of_others_fail_the_start() {
    let site = Site::new();
    let refusal = |change: fn(&mut Rules)| {
        let mut config = site.server.config();
        change(config.auth.as_mut().unwrap());
        let refused = headwater_server::Server::start(config).unwrap_err();
        assert_eq!(refused.exit_code(), 2);
        refused.to_string()
    };
    let overlap = refusal(|rules| {
        let of_teams = ScopeStreamTemplate::parse("demo/scopes.team.{org}").unwrap();
        rules.jwt.as_mut().unwrap().scope_streams.push(of_teams);
    });
    assert!(overlap.contains("can name the same stream"), "{overlap}");
    let of_users = refusal(|rules| {
        let own = ScopeTemplate::parse("demo/{sub}.*:admin").unwrap();
        rules.jwt.as_mut().unwrap().templates = vec![own];
    });
    assert!(of_users.contains("demo/{sub}.*:admin in --jwt-scope"), "{of_users}");
    let of_all = refusal(|rules| rules.anonymous = Scopes::parse("/scopes/ada:admin").unwrap());
    assert!(of_all.contains("/scopes/ada:admin in"), "{of_all}");
}

#[test]
fn a_member_who_uses_up_the_rate_of_the_bucket_cannot_block_their_removal() {
    let site = Site::new();
    site.share(&["demo/a:read,append"]);
    let backend = token(&site.server, &["demo/scopes.*:admin", "demo:read,append"]);
    let send = |request| site.server.send(bearer(request, &backend));
    let limits = json!({ "max_request_rate": 1, "max_request_burst": 2 });
    site.root(put("/-/limits/demo").json(limits.to_string())).expect(200);
    // A read of many streams takes a token for each one, even if that is a debt.
    let ids: Vec<_> = (0..200).map(|no| format!("own.ada.{no}x")).collect();
    let creates: Vec<_> = ids.iter().map(|id| put(format!("/demo/{id}")).json("0")).collect();
    site.server.create_all(creates.into_iter().map(|it| bearer(it, ROOT)));
    let streams: serde_json::Map<_, _> = ids.into_iter().map(|id| (id, "-1".into())).collect();
    site.ada(post("/-/read/demo").json(json!({ "streams": streams }).to_string())).expect(200);

    let removal = json!({ "stream": "scopes.ada", "messages": [{ "scopes": [] }] });
    let message = json!({ "stream": "a", "messages": [1] });
    send(head(LIST)).expect(200);
    send(post(LIST).json(r#"{"scopes":[]}"#)).expect(204);
    assert_eq!(statuses(send(append_many(&json!([removal, removal]))), "results"), [204, 204]);
    assert_eq!(statuses(send(append_many(&json!([message, removal]))), "results"), [429, 204]);
    send(append_many(&json!([message]))).expect(429);
    send(post("/demo/a").json("1")).expect(429);
    send(delete(LIST)).expect(204);
}

#[test]
fn changes_of_scope_streams_count_for_the_rate_of_their_client() {
    let site = Site::with(|config| {
        let (per_second, burst) = (1.try_into().unwrap(), 20.try_into().unwrap());
        config.limits.rate = Some(Rate { per_second, burst });
    });
    site.share(&[]);
    let backend = token(&site.server, &["demo/scopes.*:admin", "demo:append"]);
    let send = |request| site.server.send(bearer(request, &backend));
    site.root(put("/-/limits/demo").json(r#"{"max_request_rate":100000}"#)).expect(200);
    for _ in 0..40 {
        let message = json!([{ "stream": "a", "messages": [1] }]);
        assert_eq!(statuses(send(append_many(&message)), "results"), [204]);
    }
    let refusal = (0..1_000).map(|_| send(post(LIST).json("1"))).find(|it| it.status == 429);
    assert_eq!(refusal.unwrap().value()["limit_name"], "max-request-rate");
}
