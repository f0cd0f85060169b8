//! Settings with which a server would do harm: `serve` and `config check` refuse them alike.

use std::fs;

use crate::config::{inside, with_file};
use crate::support::{Directory, Run, finish};

type Variables<'a> = &'a [(&'a str, &'a str)];

fn run_in(directory: &Directory, args: &[&str], variables: Variables<'_>) -> Run {
    finish(inside(directory, args).envs(variables.iter().copied()))
}

fn check(file: &str, variables: Variables<'_>) -> Run {
    run_in(&with_file(file), &["config", "check"], variables)
}

/// Both commands exit with 2, say `reason`, and create nothing.
#[track_caller]
fn assert_refused(file: &str, variables: Variables<'_>, reason: &str) {
    let directory = with_file(file);
    for args in [&["config", "check"][..], &["serve"]] {
        let said = run_in(&directory, args, variables).fails_with(2);
        assert!(said.contains(reason), "{args:?}: {said}");
    }
    assert_eq!(fs::read_dir(directory.path()).expect("it is readable").count(), 1);
}

#[test]
fn check_takes_the_flags_and_variables_of_the_server() {
    let file = "listen = '0.0.0.0:0'";
    assert_refused(file, &[], "--auth");
    check(file, &[("HEADWATER_AUTH", "true")]).ok();
    run_in(&with_file(file), &["config", "check", "--auth", "headwater.toml"], &[]).ok();
}

#[test]
fn a_proxy_needs_credentials_or_a_host_name() {
    let proxy = "trusted-proxies = ['127.0.0.1']\n";
    assert_refused(proxy, &[], "set --public-url");
    for fix in ["auth = true", "public-url = 'https://a.example'", "allowed-hosts = ['localhost']"]
    {
        check(&format!("{proxy}{fix}"), &[]).ok();
    }
}

#[test]
fn a_comma_does_not_separate_templates() {
    let jwts = "auth = true\njwt-keys = 'keys.json'";
    let templates = ("HEADWATER_JWT_SCOPE_STREAM", "demo/scopes.{sub}, news/scopes.{sub}");
    assert_refused(jwts, &[templates], "not by a comma");
}

#[test]
fn a_negated_condition_that_would_admit_every_token_is_refused() {
    let jwts = "auth = true\njwt-keys = 'keys.json'";
    for text in ["a!=x,b!=y", "a!=x b!=y", "a!=x\nb!=y", "a!=x;y", "a!=x # no guests", "a!=\"x\""] {
        assert_refused(jwts, &[("HEADWATER_JWT_REQUIRE", text)], "!= takes one value");
    }
    for text in ["role!=Guest User", "group=CN=staff,OU=people"] {
        let said = check(jwts, &[("HEADWATER_JWT_REQUIRE", text)]).stderr;
        assert!(!said.contains("!= takes one value"), "{text}: {said}");
    }
}

#[test]
fn a_misspelled_variable_is_refused_with_the_right_name() {
    for (wrong, right) in [
        ("REPLICA", "REPLICATE"),
        ("REPLICATION", "REPLICATE"),
        ("REPLICA_URL", "REPLICATE"),
        ("DURABLE", "DURABLE_IN"),
        ("DATADIR", "DATA_DIR"),
        ("DATA_DIRECTORY", "DATA_DIR"),
        ("AUHT", "AUTH"),
        ("LOG_LEVEL", "LOG"),
    ] {
        let wrong = format!("HEADWATER_{wrong}");
        assert_refused("", &[(&wrong, "x")], &format!("{wrong}; did you mean HEADWATER_{right}?"));
    }
}

#[test]
fn other_variables_are_no_mistake() {
    let names = "PORT SERVICE_HOST PORT_80_TCP REPLICA_PORT DATA_SERVICE_PORT URL HOST VERSION \
                 IMAGE BINARY API_KEY AUTH_TOKEN BUCKET_NAME PUBLIC_IP DEV_TLS DEFAULT";
    let names: Vec<_> = names.split(' ').map(|name| format!("HEADWATER_{name}")).collect();
    check("", &names.iter().map(|name| (name.as_str(), "x")).collect::<Vec<_>>()).ok();

    check("", &[("HEADWATER_REPLICAS", "3"), ("HEADWATER_REPLICA_COUNT", "3")]).ok();

    let near_misses = [("HEADWATER_REPLICA", "s3://old"), ("HEADWATER_DATA", "/srv")];
    check("durable-in = 's3://store'\ndata-dir = 'cache'", &near_misses).ok();
    run_in(&with_file(""), &["config", "show"], &near_misses).ok();
}

#[test]
fn a_data_directory_that_was_written_for_a_shell_is_not_created() {
    for (path, cause) in [
        ("~/data", "expands the ~"),
        ("$HOME/data", "expands the $"),
        ("disks/${USER}", "expands the $"),
        ("data # the new disk", "a comment"),
    ] {
        let variables = [("HEADWATER_DATA_DIR", path)];
        assert_refused("", &variables, cause);
        let directory = with_file("");
        for args in
            [&["dev", "--tls"][..], &["key", "create", "--scope=*:read", "--data-dir", path]]
        {
            assert!(run_in(&directory, args, &variables).fails_with(2).contains(cause), "{args:?}");
        }
        fs::create_dir_all(directory.path().join(path)).unwrap();
        run_in(&directory, &["config", "check"], &variables).ok();
    }
    for path in ["data~1", "disks/~old", "5$", "data#2"] {
        check("", &[("HEADWATER_DATA_DIR", path)]).ok();
    }
}
