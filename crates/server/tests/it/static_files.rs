//! The files of `headwater dev --static`.

use std::fs;

use headwater_server::config::Dev;

use crate::support::{Headwater, get};

#[test]
fn only_the_visible_files_of_the_folder_are_served() {
    let mut server = Headwater::start();
    server.send(get("/-/app/")).problem(404, "NOT_FOUND");
    let dir = server.config().data_dir.with_extension("pages");
    fs::create_dir_all(dir.join("public/a b")).unwrap();
    for file in ["outside", "public/.env", "public/index.html", "public/a b/c.mjs"] {
        fs::write(dir.join(file), file).unwrap();
    }
    server.restart_with(|config| config.dev = Some(Dev { static_dir: Some(dir.join("public")) }));

    assert_eq!(server.send(get("/-/app/")).expect(200).text(), "public/index.html");
    server.send(get("/-/app?doc=1")).expect(307).has(&[("location", "./app/?doc=1")]);
    let script = server.send(get("/-/app/a%20b/c.mjs")).expect(200);
    script.has(&[("content-type", "text/javascript; charset=utf-8")]);
    let absolute = dir.join("outside").display().to_string();
    for path in [".env", "../outside", "%2e%2e%2Foutside", &absolute, "a%20b/", "%00", "none"] {
        server.send(get(format!("/-/app/{path}"))).problem(404, "NOT_FOUND");
    }
    fs::remove_dir_all(dir).unwrap();
}
