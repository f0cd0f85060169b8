//! A version number identifies one set of stored formats, and all packages have the same number.

use std::fs;
use std::path::Path;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Each stored format, and the file that has its version in the constant `VERSION` or `FORMAT`.
const FORMATS: [(&str, &str); 10] = [
    ("backup", "datadir/src/backup.rs"),
    ("blob", "format/src/blob.rs"),
    ("checkpoint", "format/src/checkpoint.rs"),
    ("footer", "format/src/footer.rs"),
    ("frame", "format/src/frame.rs"),
    ("image", "core/src/state/image.rs"),
    ("log", "format/src/log_file.rs"),
    ("manifest", "format/src/manifest/features.rs"),
    ("objects", "replication/src/layout/record.rs"),
    ("segment", "format/src/segment/layout.rs"),
];

fn read(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)).expect(path)
}

#[test]
fn a_new_stored_format_needs_a_new_version_of_the_program() {
    let formats = FORMATS.map(|(name, file)| {
        let source = read(&format!("crates/{file}"));
        let declares =
            |line: &&str| line.contains("const VERSION: ") || line.contains("const FORMAT: ");
        let (_, number) = source.lines().find(declares).expect(file).split_once("= ").expect(file);
        format!("{name} {}", number.trim_end_matches(';'))
    });
    let row = format!(" {VERSION} | {} |", formats.join(", "));
    assert!(
        read("docs/versions.md").contains(&row),
        "docs/versions.md lacks a row that ends with{row}\nIf it has another row for {VERSION}, \
         keep that one, raise the version of the program, and add a row."
    );
}

#[test]
fn the_packages_and_the_chart_have_the_version_of_the_program() {
    for (path, line) in [
        ("README.md", format!("\nVersion {VERSION} ")),
        ("package.json", format!("\n  \"version\": \"{VERSION}\",")),
        ("sdk/typescript/package.json", format!("\n  \"version\": \"{VERSION}\",")),
        ("sdk/python/pyproject.toml", format!("\nversion = \"{VERSION}\"")),
        ("deploy/helm/headwater/Chart.yaml", format!("\nversion: {VERSION}\n")),
        ("deploy/helm/headwater/Chart.yaml", format!("\nappVersion: \"{VERSION}\"")),
    ] {
        assert!(read(path).contains(&line), "{path} lacks {line:?}");
    }
}
