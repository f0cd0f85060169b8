//! Prints the current settings as a configuration file or as JSON.

use std::fmt::Write as _;
use std::slice;

use super::layers::{Layered, Layers, Origin};
use super::lowered::Lowered;
use crate::output::screen::{json_line, printable};
use crate::passwords::hide_passwords;

/// One line per setting. Unset settings and secrets are comments, and so are the values in force.
pub(crate) fn toml(layers: &Layers, lowered: &[Lowered], with_origin: bool) -> String {
    let lines: Vec<String> = layers.settings.iter().map(line).collect();
    let width = lines.iter().map(|line| line.chars().count()).max().unwrap_or(0);
    let mut out = String::new();
    for (line, layered) in lines.iter().zip(&layers.settings) {
        let origin = with_origin.then(|| origin(layered, layers));
        let in_force =
            find(lowered, layered).map(|it| format!("{} in force, {}", it.in_force, it.reason));
        let written = match (origin, in_force) {
            (Some(origin), Some(in_force)) => {
                writeln!(out, "{line:width$}  # {origin}; {in_force}")
            }
            (Some(origin), None) => writeln!(out, "{line:width$}  # {origin}"),
            (None, Some(in_force)) => writeln!(out, "{line}  # {in_force}"),
            (None, None) => writeln!(out, "{line}"),
        };
        written.expect("writing to a string cannot fail");
    }
    out
}

/// One JSON object per line for each setting.
pub(crate) fn json(layers: &Layers, lowered: &[Lowered]) -> String {
    layers.settings.iter().map(|layered| object(layered, layers, find(lowered, layered))).collect()
}

fn find<'a>(lowered: &'a [Lowered], layered: &Layered) -> Option<&'a Lowered> {
    lowered.iter().find(|it| it.key == layered.setting.key())
}

fn line(Layered { setting, values, .. }: &Layered) -> String {
    let key = setting.key();
    if values.is_empty() {
        format!("# {key} is not set")
    } else if setting.is_secret() {
        format!("# {key} is set and not shown")
    } else {
        format!("{key} = {}", setting.toml(&shown(key, values)))
    }
}

fn shown(key: &str, values: &[String]) -> Vec<String> {
    let is_url = key.ends_with("-url");
    values.iter().map(|it| if is_url { hide_passwords(it) } else { it.clone() }).collect()
}

fn origin(layered: &Layered, layers: &Layers) -> String {
    match (layered.origin, &layers.file) {
        (Origin::File(line), Some(file)) => {
            format!("{}:{line}", printable(&file.display().to_string()))
        }
        (Origin::Default | Origin::File(_), _) => "default".to_owned(),
        (Origin::Environment, _) => layered.setting.variable().to_owned(),
        (Origin::Flag, _) => format!("--{}", layered.setting.key()),
    }
}

fn object(layered: &Layered, layers: &Layers, lowered: Option<&Lowered>) -> String {
    let Layered { setting, values, origin } = layered;
    let (origin, line) = match origin {
        Origin::Default => ("default", None),
        Origin::File(line) => ("file", Some(*line)),
        Origin::Environment => ("environment", None),
        Origin::Flag => ("flag", None),
    };
    let file = line.and(layers.file.as_ref()).map(|file| file.display().to_string());
    let variable = (layered.origin == Origin::Environment).then(|| setting.variable());
    let mut members = vec![
        ("setting", setting.key().into()),
        (
            "value",
            setting.json(&shown(setting.key(), values)).filter(|_| !setting.is_secret()).into(),
        ),
        ("origin", origin.into()),
        ("file", file.into()),
        ("line", line.into()),
        ("variable", variable.into()),
        ("secret", setting.is_secret().into()),
    ];
    if let Some(Lowered { in_force, .. }) = lowered {
        members.push(("in_force", setting.json(slice::from_ref(in_force)).into()));
    }
    json_line(&members)
}
