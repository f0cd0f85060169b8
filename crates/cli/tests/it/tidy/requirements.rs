//! A requirement in a manifest binds each program that depends on the crate. Versions that only
//! our own build prefers belong into `Cargo.lock`.

use std::process::Command;

use serde_json::Value;

use super::{nothing, root};

#[test]
fn a_program_can_take_each_compatible_version_of_our_dependencies() {
    let arguments = ["metadata", "--no-deps", "--format-version=1"];
    let output = Command::new(env!("CARGO")).args(arguments).current_dir(root()).output();
    let metadata: Value = serde_json::from_slice(&output.expect("Cargo").stdout).expect("JSON");
    let mut violations = Vec::new();
    for package in metadata["packages"].as_array().expect("packages") {
        let user = package["name"].as_str().expect("a name");
        for dependency in package["dependencies"].as_array().expect("dependencies") {
            let name = dependency["name"].as_str().expect("a name");
            let requirement = dependency["req"].as_str().expect("a requirement");
            let is_ours = dependency.get("path").is_some();
            let is_open = requirement.starts_with('^') && !requirement.contains(',');
            if !is_ours && !is_open {
                violations.push(format!("{user} requires {name} {requirement}"));
            }
        }
    }
    nothing(&violations);
}
