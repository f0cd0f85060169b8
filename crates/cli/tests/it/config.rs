//! `headwater config`, and the file with settings.

use std::process::Command;

use serde_json::{Value, json};

use crate::support::{Directory, Run, Server, finish, headwater, run};

/// One setting of each kind, with three values other than its default.
const SAMPLES: [(&str, &str, [&str; 3]); 7] = [
    ("listen", "HEADWATER_LISTEN", ["127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"]),
    ("data-dir", "HEADWATER_DATA_DIR", ["a", "b", "c"]),
    ("log-level", "HEADWATER_LOG", ["error", "warn", "debug"]),
    ("bucket", "HEADWATER_BUCKET", ["a", "b", "c"]),
    ("max-append-size", "HEADWATER_MAX_APPEND_SIZE", ["1KiB", "2KiB", "3KiB"]),
    ("sse-keep-alive", "HEADWATER_SSE_KEEP_ALIVE", ["1s", "2s", "3s"]),
    ("max-connections", "HEADWATER_MAX_CONNECTIONS", ["1", "2", "3"]),
];

/// `headwater` in `directory`, where it may find a file; none is named.
pub(crate) fn inside(directory: &Directory, args: &[&str]) -> Command {
    let mut command = headwater();
    command.env_remove("HEADWATER_CONFIG").current_dir(directory.path()).args(args);
    command
}

pub(crate) fn with_file(text: &str) -> Directory {
    let directory = Directory::new();
    write(&directory, "headwater.toml", text);
    directory
}

fn write(directory: &Directory, name: &str, text: &str) {
    std::fs::write(directory.path().join(name), text).expect("room");
}

/// What `config show --json` tells of one setting.
fn setting(run: Run, key: &str) -> Value {
    run.ok()
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).expect("JSON"))
        .find(|object| object["setting"] == key)
        .expect("every setting is shown")
}

#[test]
fn a_shown_file_leaves_the_limit_of_keys_to_the_memory() {
    let shown = run(&["config", "show", "--memory", "1GiB"]).ok();
    let directory = with_file(&shown);
    let again = finish(&mut inside(&directory, &["config", "show", "--json"]));
    assert_eq!(setting(again, "max-producers")["value"], Value::Null);
}

#[test]
fn flag_overrides_environment_overrides_file_overrides_default() {
    for layers in 0..8 {
        let [file, environment, flag] = [1, 2, 4].map(|bit| layers & bit != 0);
        let directory = Directory::new();
        let mut command = inside(&directory, &["config", "show", "--json"]);
        let mut text = String::new();
        for (key, variable, values) in SAMPLES {
            if file {
                let quote = if key == "max-connections" { "" } else { "\"" };
                text.extend([key, " = ", quote, values[0], quote, "\n"]);
            }
            if environment {
                command.env(variable, values[1]);
            }
            if flag {
                command.arg(format!("--{key}={}", values[2]));
            }
        }
        write(&directory, "headwater.toml", &text);
        let shown = finish(&mut command).ok();
        for (key, _, values) in SAMPLES {
            let object = shown.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
            let object = object.into_iter().find(|object| object["setting"] == key).unwrap();
            let (origin, value) = match (flag, environment, file) {
                (true, _, _) => ("flag", Some(values[2])),
                (_, true, _) => ("environment", Some(values[1])),
                (_, _, true) => ("file", Some(values[0])),
                _ => ("default", None),
            };
            assert_eq!(object["origin"], origin, "{layers} {object}");
            let shown = &object["value"];
            let shown = shown.as_str().map_or_else(|| shown.to_string(), str::to_owned);
            match value {
                Some(value) => assert_eq!(shown, value, "{layers} {object}"),
                None => assert!(!values.contains(&shown.as_str()), "{object}"),
            }
        }
    }
}

#[test]
fn every_layer_can_turn_a_switch_on_or_off() {
    let yes = with_file("must-exist = true");
    let no = with_file("must-exist = false");
    let show = ["config", "show", "--json"];
    for (directory, variable, flag, expected) in [
        (&yes, None, None, json!([true, "file"])),
        (&no, None, None, json!([false, "file"])),
        (&yes, Some("false"), None, json!([false, "environment"])),
        (&no, Some("true"), None, json!([true, "environment"])),
        (&yes, None, Some("--must-exist=false"), json!([false, "flag"])),
        (&no, None, Some("--must-exist"), json!([true, "flag"])),
        (&yes, Some("true"), Some("--must-exist=false"), json!([false, "flag"])),
        (&no, Some("false"), Some("--must-exist"), json!([true, "flag"])),
    ] {
        let mut command = inside(directory, &show);
        command.args(flag);
        if let Some(value) = variable {
            command.env("HEADWATER_MUST_EXIST", value);
        }
        let object = setting(finish(&mut command), "must-exist");
        assert_eq!(json!([object["value"], object["origin"]]), expected, "{object}");
    }
}

#[test]
fn an_explicit_config_file_replaces_the_default_file() {
    let directory = with_file("bucket = \"here\"");
    write(&directory, "other.toml", "bucket = \"other\"");
    write(&directory, "third.toml", "bucket = \"third\"");
    let bucket = |command: &mut Command| setting(finish(command), "bucket")["value"].clone();
    let show = ["config", "show", "--json"];
    assert_eq!(bucket(&mut inside(&directory, &show)), "here");
    let mut by_variable = inside(&directory, &show);
    by_variable.env("HEADWATER_CONFIG", "other.toml");
    assert_eq!(bucket(&mut by_variable), "other");
    assert_eq!(bucket(by_variable.args(["--config", "third.toml"])), "third");

    let missing = ["config", "show", "--config", "missing.toml"];
    let output = finish(&mut inside(&directory, &missing)).fails_with(2);
    assert!(output.starts_with("error: cannot read missing.toml\ncaused by: "), "{output}");
}

/// The members of a value that comes from no file and no variable.
const NOWHERE: &str = r#""file":null,"line":null,"variable":null"#;

#[test]
fn show_json_has_a_stable_format() {
    let directory = with_file("\nmax-append-size = 4096\n");
    let mut command = inside(&directory, &["config", "show", "--json", "--max-connections=7"]);
    let shown = finish(command.env("HEADWATER_SSE_KEEP_ALIVE", "7s")).ok();
    for (members, origin) in [
        (
            r#""setting":"max-append-size","value":"4096","origin":"file""#,
            r#""file":"headwater.toml","line":2,"variable":null"#,
        ),
        (
            r#""setting":"sse-keep-alive","value":"7s","origin":"environment""#,
            r#""file":null,"line":null,"variable":"HEADWATER_SSE_KEEP_ALIVE""#,
        ),
        (r#""setting":"max-connections","value":7,"origin":"flag""#, NOWHERE),
        (r#""setting":"public-url","value":null,"origin":"default""#, NOWHERE),
        (r#""setting":"must-exist","value":false,"origin":"default""#, NOWHERE),
    ] {
        let line = format!("{{{members},{origin},\"secret\":false}}");
        assert!(shown.lines().any(|shown| shown == line), "{line}\n{shown}");
    }
}

#[test]
fn show_origin_prints_the_origin_after_each_value() {
    let directory = with_file("\nmax-append-size = 4096\n");
    let mut command = inside(&directory, &["config", "show", "--origin", "--max-connections=7"]);
    let shown = finish(command.env("HEADWATER_SSE_KEEP_ALIVE", "7s")).ok();
    for (value, origin) in [
        ("max-append-size = \"4096\"", "headwater.toml:2"),
        ("max-connections = 7", "--max-connections"),
        ("sse-keep-alive = \"7s\"", "HEADWATER_SSE_KEEP_ALIVE"),
        ("listen = \"127.0.0.1:4437\"", "default"),
        ("# public-url is not set", "default"),
    ] {
        let line = shown.lines().find(|line| line.starts_with(value)).expect(value);
        assert_eq!(line.strip_prefix(value).unwrap().trim_start(), format!("# {origin}"), "{line}");
    }
}

#[test]
fn check_and_serve_report_every_mistake_with_its_line() {
    let directory = with_file("max-append-sise = 1\n\nlisten = 1\nbucket = \"ok\"\n");
    let expected = "\
error: headwater.toml is not a valid configuration file
caused by: headwater.toml:1: unknown setting \"max-append-sise\"; did you mean max-append-size?
caused by: headwater.toml:3: listen: expected an address and a port: a string like \
\"127.0.0.1:4437\", found: integer

hint: `headwater config default` prints every setting and its format
";
    for args in [
        &["config", "check"][..],
        &["config", "check", "headwater.toml"],
        &["config", "show"],
        &["serve", "--data-dir", "data"],
    ] {
        assert_eq!(finish(&mut inside(&directory, args)).fails_with(2), expected, "{args:?}");
    }
    assert!(!directory.path().join("data").exists(), "nothing was started");
}

#[test]
fn check_prints_the_warnings_of_a_start() {
    let commented = format!("auth = true\nroot-key = \"#{}\"\n", "k".repeat(32));
    for (text, warning) in [
        ("paused = true\n", Some("no webhook")),
        ("memory = \"64MiB\"\nlog-file-size = \"64MiB\"\n", Some("is lowered")),
        ("replicate = \"s3://store\"\npurge-within = \"1m\"\n", Some("keeps deleted data")),
        (&commented, Some("like a comment")),
        ("listen = \"0.0.0.0:80\"\nauth = true\n", None),
        ("listen = \"0.0.0.0:80\"\ninsecure = true\n", None),
    ] {
        let directory = with_file(text);
        let checked = finish(&mut inside(&directory, &["config", "check"]));
        assert_eq!(checked.stderr.contains("warning: "), warning.is_some(), "{text}{checked:?}");
        assert!(checked.stderr.contains(warning.unwrap_or_default()), "{checked:?}");
        checked.ok();
    }
}

#[test]
fn check_of_a_file_without_mistakes_succeeds_and_without_a_file_does_not() {
    let directory = with_file("auth = true\nmust-exist = true\n");
    let checked = finish(&mut inside(&directory, &["config", "check"]));
    assert_eq!(checked.stderr, "headwater.toml: no mistakes, 2 settings\n");
    checked.ok();
    let output = finish(&mut inside(&directory, &["config", "check", "none.toml"])).fails_with(2);
    assert!(output.contains("cannot read none.toml"), "{output}");
}

#[test]
fn a_missing_required_setting_is_reported_without_revealing_secrets() {
    let secret = "0123456789abcdef0123456789abcdef";
    let directory = with_file(&format!("root-key = \"{secret}\"\n"));
    for verb in ["check", "show"] {
        let output = finish(&mut inside(&directory, &["config", verb])).fails_with(2);
        assert!(output.starts_with("error: the settings in headwater.toml conflict\n"), "{output}");
        assert!(output.contains("--auth") && !output.contains(secret), "{output}");
    }
    let show = ["config", "show", "--auth", "--origin"];
    let shown = finish(&mut inside(&directory, &show)).ok();
    assert!(shown.contains("\n# root-key is set and not shown"), "{shown}");
    assert!(shown.contains("# headwater.toml:1\n") && !shown.contains(secret), "{shown}");
}

#[test]
fn an_error_in_the_environment_does_not_name_the_file() {
    let directory = with_file("max-connections = 5\n");
    let mut show = inside(&directory, &["config", "show"]);
    let output = finish(show.env("HEADWATER_CONCEAL", "true")).fails_with(2);
    assert!(output.contains("--auth") && !output.contains("headwater.toml"), "{output}");
}

#[test]
fn a_non_utf_8_or_oversized_file_is_refused() {
    let directory = Directory::new();
    let path = directory.path().join("headwater.toml");
    std::fs::write(&path, b"bucket = \"a\"\n# \xff\n").expect("room");
    let check = || finish(&mut inside(&directory, &["config", "check"])).fails_with(2);
    assert!(check().contains("headwater.toml:2: not UTF-8"));
    std::fs::write(&path, vec![b'\n'; (1 << 20) + 1]).expect("room");
    assert!(check().contains("headwater.toml has more than 1048576 bytes"));
}

#[test]
fn the_settings_of_a_file_reach_the_server() {
    let directory = Directory::new();
    write(&directory, "in.toml", "bucket = \"demo\"\nmax-append-size = 4\n");
    let file = directory.path().join("in.toml");
    let server = Server::start(&directory, &["--config", file.to_str().expect("UTF-8")]);
    server.run(&["create", "demo/x"]).ok();
    let output = server.run(&["append", "demo/x", "12345"]).fails_with(1);
    assert!(output.contains("(413 "), "{output}");
}

#[test]
fn a_missing_flag_names_the_variables_that_may_need_it() {
    let root_key = "k".repeat(32);
    let output =
        finish(headwater().arg("serve").env("HEADWATER_ROOT_KEY", &root_key)).fails_with(2);
    assert!(output.contains("--auth") && output.contains("HEADWATER_ROOT_KEY"), "{output}");
    assert!(!output.contains(&root_key), "{output}");
}

#[test]
fn an_invalid_value_names_its_variable_only_if_it_came_from_the_environment() {
    let expected = "tip: HEADWATER_LISTEN in the environment has this value";
    let output = finish(headwater().arg("serve").env("HEADWATER_LISTEN", "x")).fails_with(2);
    assert!(
        output.contains("'x' for '--listen <ADDRESS>'") && output.contains(expected),
        "{output}"
    );
    for flag in [&["--listen", "y"][..], &["--listen=y"]] {
        let mut command = headwater();
        command.arg("serve").args(flag).env("HEADWATER_LISTEN", "x");
        let output = finish(&mut command).fails_with(2);
        assert!(
            output.contains("'y' for '--listen <ADDRESS>'") && !output.contains(expected),
            "{output}"
        );
    }
}

#[test]
fn dev_reads_no_file() {
    let output = run(&["dev", "--config", "x.toml"]).fails_with(2);
    assert!(output.contains("unexpected argument '--config'"), "{output}");
    let directory = with_file("no file at all");
    // The first step of a server fails here, and the file was no reason.
    let args = ["dev", "--listen", "127.0.0.1:0", "--data-dir", "headwater.toml/data"];
    let output = finish(&mut inside(&directory, &args)).stderr;
    assert!(!output.is_empty() && !output.contains("not a valid configuration"), "{output}");
}

#[test]
fn the_schema_and_the_default_file_are_printed_and_fit() {
    let schema: Value = serde_json::from_str(&run(&["config", "schema"]).ok()).expect("JSON");
    assert_eq!(schema["$schema"], "https://json-schema.org/draft/2020-12/schema");
    let file = run(&["config", "default"]).ok();
    for key in schema["properties"].as_object().expect("properties").keys() {
        assert!(file.lines().any(|line| line.contains(&format!("{key} = "))), "{key}");
    }
    let directory = with_file(&file);
    finish(&mut inside(&directory, &["config", "check"])).ok();
}

#[test]
fn show_names_each_size_in_force_in_a_file_that_it_reads_again() {
    let directory = with_file("memory = \"128MiB\"\n");
    let shown = finish(&mut inside(&directory, &["config", "show"])).ok();
    let lowered: Vec<&str> = shown.lines().filter(|line| line.contains("in force")).collect();
    let expected = [
        r#"max-append-size = "32MiB"  # 16MiB in force, to fit --max-body-memory"#,
        r#"max-body-memory = "256MiB"  # 16MiB in force, to fit --memory"#,
        r#"max-answer-memory = "256MiB"  # 16MiB in force, to fit --memory"#,
        "max-encoders = 128  # 32 in force, to fit --memory",
        r#"log-file-size = "64MiB"  # 4MiB in force, to fit --memory"#,
    ];
    assert_eq!(lowered, expected);

    write(&directory, "headwater.toml", &shown);
    let again = finish(&mut inside(&directory, &["config", "show", "--json"]));
    let body = setting(again, "max-body-memory");
    assert_eq!((&body["value"], &body["in_force"]), (&json!("256MiB"), &json!("16MiB")));
}

#[test]
fn show_names_the_size_of_a_log_file_in_a_cluster() {
    let show = ["config", "show", "--json", "--durable-in", "s3://bucket/streams"];
    assert_eq!(setting(run(&show), "log-file-size")["in_force"], "16MiB");
}

#[test]
fn the_server_warns_only_of_a_lowered_size_that_is_given() {
    let flags =
        ["--memory", "128MiB", "--max-body-memory", "256MiB", "--max-answer-memory", "255MiB"];
    let directory = Directory::new();
    let log = Server::start(&directory, &flags).stop().stderr;
    let warnings: Vec<&str> = log.lines().filter(|line| line.contains("is lowered")).collect();
    let [warning] = warnings[..] else { panic!("{log}") };
    assert!(warning.contains("WARN"), "{warning}");
    assert!(warning.contains("--max-body-memory is lowered to 16MiB, to fit --memory"), "{log}");
}

#[test]
fn check_warns_of_each_named_file_that_it_cannot_read_and_succeeds() {
    let keys = [
        "tls-cert",
        "tls-key",
        "tls-client-ca",
        "tls-client-crl",
        "jwt-keys",
        "jwt-ca",
        "webhook-ca",
    ];
    let settings = keys.map(|key| format!("{key} = '{key}.pem'\n")).concat();
    let directory = with_file(&format!("auth = true\naudit-log = 'new'\n{settings}"));
    let warnings = || {
        let run = finish(&mut inside(&directory, &["config", "check"]));
        assert_eq!(run.code, Some(0), "{run:?}");
        run.stderr.lines().filter(|line| line.contains("cannot read")).map(String::from).collect()
    };
    std::fs::create_dir(directory.path().join("tls-key.pem")).expect("room");
    let before: Vec<String> = warnings();
    assert_eq!(before.len(), keys.len(), "{before:?}");
    for (key, warning) in keys.iter().zip(before) {
        assert!(warning.starts_with(&format!("warning: cannot read {key}.pem")), "{warning}");
    }
    std::fs::remove_dir(directory.path().join("tls-key.pem")).expect("it is empty");
    for key in keys {
        write(&directory, &format!("{key}.pem"), "");
    }
    assert_eq!(warnings(), [""; 0]);
}

#[test]
fn check_asks_for_no_certificate_that_acme_will_get_and_names_a_missing_ca() {
    let directory = with_file("acme-domain = ['a.test']\nacme-ca = 'ca.pem'");
    let said = finish(&mut inside(&directory, &["config", "check"])).stderr;
    assert!(said.matches("cannot read").count() == 1 && said.contains("acme-ca"), "{said}");
}
