//! How the server serves the console. `console/tests` uses it in a browser.

use crate::support::{Headwater, get};

const BROWSER: &str = "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8";

#[test]
fn the_root_sends_browsers_to_the_console_and_gives_programs_json() {
    let server = Headwater::start();
    let redirect = server.send(get("/").header("Accept", BROWSER)).expect(307);
    redirect.has(&[("location", "-/console/"), ("vary", "accept")]);
    let java = "text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2";
    for accept in ["*/*", "application/json, text/html", java] {
        let version = server.send(get("/").header("Accept", accept)).expect(200).value();
        assert_eq!(version["name"], "headwater");
    }
}

#[test]
fn each_view_gets_the_page_with_relative_links_to_its_files() {
    let server = crate::auth::server();
    for (path, up) in [("", ""), ("/", "../"), ("/demo/console.js", "../../")] {
        let page = server.send(get(format!("/-/console{path}"))).expect(200);
        assert!(page.text().contains(&format!("src=\"{up}console/console.js\"")), "{path}");
        assert!(page.need("content-security-policy").starts_with("default-src 'none';"));
    }
    let script = || get("/-/console/console.js");
    let whole = server.send(script()).expect(200);
    server.send(script().header("If-None-Match", whole.need("etag"))).expect(304);
    let coded = server.send(crate::compression::proxied(script(), "gzip")).expect(200);
    coded.has(&[("content-encoding", "gzip"), ("content-type", "text/javascript; charset=utf-8")]);
}

#[test]
fn without_the_console_browsers_get_json_and_404() {
    let server = Headwater::with(|config| config.console = false);
    server.send(get("/").header("Accept", BROWSER)).expect(200);
    for path in ["/-/console", "/-/console/console.js"] {
        server.send(get(path)).problem(404, "NOT_FOUND");
    }
}
