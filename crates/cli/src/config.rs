//! The configuration file, and the origin of the value of each setting.
//!
//! Each setting is declared once, as a flag in [`crate::settings`]. [`setting`] reads these
//! declarations, [`file`] parses configuration files, and [`layers`] holds the origin of each
//! value.

mod file;
mod layers;
mod lowered;
mod misspelled;
mod named_files;
#[cfg(test)]
mod page;
pub(crate) mod schema;
mod setting;
pub(crate) mod show;
pub(crate) mod template;
#[cfg(test)]
mod tests;

pub(crate) use file::{Entry, File, PLACES, summary};
pub(crate) use layers::{Layered, Layers, Origin};
pub(crate) use lowered::{Lowered, lowered};
pub(crate) use misspelled::check_variables;
pub(crate) use named_files::unreadable_files;
pub(crate) use setting::{
    CHECKED_FILE, FILE, Setting, declared, flags_alone, settings, with_answerable_switches,
    without_environment,
};
