//! The help texts, and that the documentation knows all they say.

use std::fs;
use std::process::Command;

use crate::support::{Directory, finish, run};

const VERBS: &[&[&str]] = &[
    &["serve"],
    &["dev"],
    &["config"],
    &["config", "show"],
    &["config", "check"],
    &["config", "schema"],
    &["config", "default"],
    &["check"],
    &["bucket"],
    &["bucket", "create"],
    &["bucket", "ls"],
    &["bucket", "show"],
    &["bucket", "rm"],
    &["limits"],
    &["limits", "show"],
    &["limits", "set"],
    &["limits", "reset"],
    &["usage"],
    &["create"],
    &["append"],
    &["read"],
    &["tail"],
    &["head"],
    &["info"],
    &["boundary"],
    &["producers"],
    &["close"],
    &["delete"],
    &["fork"],
    &["forks"],
    &["ls"],
    &["changes"],
    &["top"],
    &["stats"],
    &["snapshot"],
    &["snapshot", "put"],
    &["snapshot", "get"],
    &["snapshot", "show"],
    &["retain"],
    &["retention-rule"],
    &["redact"],
    &["purge"],
    &["bootstrap"],
    &["attrs", "get"],
    &["attrs", "merge"],
    &["attrs", "set"],
    &["subscription"],
    &["subscription", "create"],
    &["subscription", "ls"],
    &["subscription", "show"],
    &["subscription", "update"],
    &["subscription", "pause"],
    &["subscription", "resume"],
    &["subscription", "retry"],
    &["subscription", "skip"],
    &["subscription", "seek"],
    &["subscription", "rm"],
    &["subscription", "link"],
    &["subscription", "unlink"],
    &["subscription", "claim"],
    &["subscription", "ack"],
    &["subscription", "release"],
    &["subscription", "rotate-key"],
    &["key"],
    &["key", "create"],
    &["key", "ls"],
    &["key", "revoke"],
    &["link"],
    &["whoami"],
    &["audit"],
    &["import"],
    &["export"],
    &["bench"],
    &["bench", "append"],
    &["bench", "open-loop"],
    &["bench", "fan-out"],
    &["bench", "catch-up"],
    &["bench", "replay"],
    &["bench", "newcomer"],
    &["bench", "document"],
    &["bench", "create"],
    &["bench", "bootstrap"],
    &["bench", "idle"],
    &["bench", "snapshots"],
    &["verify"],
    &["inspect"],
    &["inspect", "log"],
    &["inspect", "segment"],
    &["inspect", "checkpoint"],
    &["inspect", "manifest"],
    &["inspect", "streams"],
    &["inspect", "dir"],
    &["inspect", "export"],
    &["backup"],
    &["restore"],
    &["go-live"],
    &["restore-stream"],
    &["cluster"],
    &["cluster", "status"],
    &["generate"],
    &["generate", "grafana-dashboard"],
    &["generate", "alerts"],
    &["generate", "completions"],
    &["generate", "man"],
    &["torture"],
];

const DOCUMENTATION: &str = concat!(
    include_str!("../../../../docs/cli.md"),
    include_str!("../../../../docs/configuration.md")
);

fn help(verb: &[&str]) -> String {
    run(&[verb, &["--help"]].concat()).ok()
}

#[test]
fn the_help_of_every_command_has_an_example_of_that_command() {
    for verb in VERBS {
        let help = help(verb);
        let (_, examples) = help.split_once("\nExample").expect("an example");
        let command = format!("headwater {}", verb.join(" "));
        assert!(examples.contains(&command), "{verb:?}:\n{help}");
    }
}

#[test]
fn the_help_lists_the_tested_commands_in_short_groups() {
    let (help, mut listed) = (help(&[]), Vec::new());
    for (_, group) in help.split("\n\n").filter_map(|part| part.split_once(" commands:\n")) {
        assert!(group.lines().count() <= 10, "{group}");
        listed.extend(group.lines().filter_map(|line| line.split_whitespace().next()));
    }
    assert_eq!(listed[..3], ["dev", "ls", "read"]);
    let mut tested: Vec<&str> = VERBS.iter().map(|verb| verb[0]).chain(["help"]).collect();
    tested.dedup();
    tested.sort_unstable();
    listed.sort_unstable();
    assert_eq!(listed, tested);
}

#[test]
fn the_exit_codes_are_in_the_help_and_in_the_documentation() {
    let help = help(&[]);
    for code in ["0", "1", "2", "3", "4", "5", "6", "7", "130"] {
        assert!(help.contains(&format!("\n{code:>5}  ")), "{code}:\n{help}");
        assert!(DOCUMENTATION.contains(&format!("| {code} |")), "{code}");
    }
}

/// Only the help lists the flags of a command, and the workloads of `bench`.
#[test]
fn every_verb_and_variable_is_documented() {
    for verb in VERBS {
        let name = if verb[0] == "bench" { verb[0].to_owned() } else { verb.join(" ") };
        assert!(DOCUMENTATION.contains(&format!("headwater {name}")), "{name}");
        for word in help(verb).split(|c: char| !c.is_ascii_alphanumeric() && !"-_".contains(c)) {
            if word.starts_with("HEADWATER_") || word.starts_with("STREAM_") {
                assert!(DOCUMENTATION.contains(word), "{word} of {verb:?}");
            }
        }
    }
}

#[test]
fn the_version_goes_to_stdout() {
    let first_line = format!("headwater {}\n", env!("CARGO_PKG_VERSION"));
    assert_eq!(run(&["-V"]).ok(), first_line);
    assert_eq!(run(&["--version"]).ok(), format!("{first_line}commit {}\n", env!("BUILD_COMMIT")));
}

#[test]
fn the_man_page_has_every_verb_with_flags_and_examples() {
    let page = run(&["generate", "man"]).ok().replace("\\-", "-");
    for verb in VERBS {
        assert!(page.contains(&format!("\n.SS \"headwater {}\"\n", verb.join(" "))), "{verb:?}");
    }
    for once in ["Environment: STREAM_CERT_KEY", "--with-streams", "\n  headwater bucket ls --p"] {
        assert_eq!(page.matches(once).count(), 1, "{once}");
    }
}

#[test]
fn shells_complete_verbs_and_flags() {
    let script = run(&["generate", "completions", "bash"]).ok();
    let typed = "COMP_WORDS=(headwater bucket rm --wi); COMP_CWORD=3; _headwater headwater --wi rm";
    let directory = Directory::new();
    let file = directory.path().join("complete");
    fs::write(&file, format!("{script}\n{typed}; echo $COMPREPLY")).expect("a file");
    assert_eq!(finish(Command::new("bash").arg(file)).ok(), "--with-streams\n");
    for (shell, flag) in [("zsh", "'--with-streams["), ("fish", " -l with-streams ")] {
        assert!(run(&["generate", "completions", shell]).ok().contains(flag), "{shell}");
    }
}
