//! Finds environment variables that were meant as a setting.
//!
//! An unknown variable is no mistake in itself: Compose passes on all of a user's `.env`, and
//! Kubernetes adds variables for each service. So only near misses count, and only those of a
//! setting that is not given otherwise.

use std::env;

use super::layers::Layers;
use super::setting::Setting;
use crate::failure::{Exit, Failure, Outcome};

const PREFIX: &str = "HEADWATER";

/// The most letters that may be wrong. Short names allow only one.
const TYPOS_MAX: usize = 2;
const SHORT_NAME_LETTERS: usize = 6;

/// The settings that say where the data is. For these, a shorter or longer word counts too, such as
/// `DURABLE` or `DATA_DIRECTORY`.
const PLACES_OF_DATA: [&str; 3] = ["data-dir", "replicate", "durable-in"];

/// Minimum similarity of such a word (Jaro-Winkler, 0 to 1).
const RESEMBLANCE_MIN: f64 = 0.89;

/// Settings of which a server has at most one.
const ALTERNATIVES: [[&str; 2]; 2] = [["replicate", "durable-in"], ["root-key", "root-key-file"]];

/// Fails if a variable of this process is nearly the name of a missing setting.
pub(crate) fn check_variables(layers: &Layers) -> Outcome {
    let mistakes: Vec<_> = env::vars_os()
        .filter_map(|(name, value)| {
            let name = name.into_string().ok()?;
            let meant = meant(&name, layers).filter(|setting| is_missing(setting.key(), layers))?;
            // A number, as in `HEADWATER_REPLICAS=3`, names no place.
            let is_number = value.to_str().is_some_and(|text| text.parse::<u64>().is_ok());
            if is_number && PLACES_OF_DATA.contains(&meant.key()) {
                return None;
            }
            Some(format!("unknown variable {name}; did you mean {}?", meant.variable()))
        })
        .collect();
    if mistakes.is_empty() {
        return Ok(());
    }
    Err(Failure::new(Exit::Usage, "the environment has a misspelled setting")
        .causes(mistakes)
        .hint("correct the name; if the variable is for another program, unset it for the server"))
}

fn is_missing(key: &str, layers: &Layers) -> bool {
    let alternatives = ALTERNATIVES.iter().filter(|keys| keys.contains(&key)).flatten();
    !alternatives.chain([&key]).any(|key| layers.is_given(key))
}

/// The setting of which the variable `name` is a near miss.
fn meant<'a>(name: &str, layers: &'a Layers) -> Option<&'a Setting> {
    let settings = layers.settings.iter().map(|layered| &layered.setting);
    let word = letters(name);
    let word = word.strip_prefix(PREFIX)?;
    if is_of_kubernetes(name) || settings.clone().any(|setting| setting.variable() == name) {
        return None;
    }
    let near = settings.filter_map(|setting| Some((distance(word, setting)?, setting)));
    near.min_by_key(|(distance, _)| *distance).map(|(_, setting)| setting)
}

/// The number of wrong letters, if `word` is close to the setting's variable or to its key.
fn distance(word: &str, setting: &Setting) -> Option<usize> {
    let is_place = PLACES_OF_DATA.contains(&setting.key());
    let spellings = [setting.variable().trim_start_matches(PREFIX), setting.key()].map(letters);
    let distances = spellings.iter().filter_map(|right| {
        let typos = strsim::damerau_levenshtein(word, right);
        let typos_max = if right.len() <= SHORT_NAME_LETTERS { 1 } else { TYPOS_MAX };
        let resembles = is_place && strsim::jaro_winkler(word, right) >= RESEMBLANCE_MIN;
        (typos <= typos_max || resembles).then_some(typos)
    });
    distances.min()
}

/// Whether it has the form of the variables for a service, such as one named `headwater-replica`.
fn is_of_kubernetes(name: &str) -> bool {
    name.split('_').any(|word| matches!(word, "SERVICE" | "PORT"))
}

/// `name` in upper case, without separators.
fn letters(name: &str) -> String {
    name.replace(['_', '-'], "").to_ascii_uppercase()
}
