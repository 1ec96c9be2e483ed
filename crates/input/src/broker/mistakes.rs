//! Settings that Kafka takes without a word, and that leave the broker open or put its data in an unintended place.

use std::path::Path;

use fencepost_config::keys::broker_key;

use crate::setting::Setting;
use crate::text::is_blank;

/// The keys whose directories are created if they are missing.
const DIRECTORIES: [&str; 3] = ["log.dir", "log.dirs", "metadata.log.dir"];
/// Keys without which the broker is open, each with the words by which a misspelling of it is known.
const PROTECTIONS: [(&str, &[&str]); 3] = [
    (
        "authorizer.class.name",
        &["authorizer", "authoriser", "authorization.class", "acl.enable", "enable.acl"],
    ),
    ("ssl.client.auth", &["client.auth", "clientauth"]),
    ("listener.security.protocol.map", &["protocol.map"]),
];
/// An unknown key that is this close to one of those is taken for a typo.
const TYPO_EDITS_MAX: usize = 3;
/// The keys of other programs, which often share a file or an environment with the broker.
const FOREIGN: [&str; 5] = ["zookeeper.", "confluent.", "rest.", "schema.", "connect."];
/// The values that ask for no protection.
const OFF: [&str; 5] = ["", "false", "no", "none", "0"];

/// Refuses an unknown key that is plainly meant to protect the broker, unless the right key `is_set` too.
pub(super) fn check_protection(setting: &Setting, is_set: &dyn Fn(&str) -> bool) -> Result<(), String> {
    let Setting { key, value, origin } = setting;
    let name = key.to_ascii_lowercase().replace(['_', '-'], ".");
    let is_off = OFF.iter().any(|off| value.trim().eq_ignore_ascii_case(off));
    if broker_key(key).is_some() || is_off || FOREIGN.iter().any(|prefix| name.starts_with(prefix)) {
        return Ok(());
    }
    for (meant, words) in PROTECTIONS {
        let is_like = words.iter().any(|word| name.contains(word))
            || strsim::osa_distance(&name, meant) <= TYPO_EDITS_MAX;
        if is_like && !is_set(meant) {
            return Err(format!(
                "{origin}: {key} is not a key, and the broker would be less protected than it asks; write {meant}, or remove it."
            ));
        }
    }
    Ok(())
}

/// A warning about the value, if there is reason for one. Errors: a directory with an unintended name would be made.
pub(super) fn check_value(setting: &Setting) -> Result<Option<String>, String> {
    if !DIRECTORIES.contains(&setting.key.as_str()) {
        return Ok(broker_key(&setting.key).filter(|key| key.used).and_then(|_| setting.stray_syntax()));
    }
    let mut paths = setting.value.split(',').map(str::trim);
    let remark = setting.stray_syntax().or_else(|| {
        let why = paths.clone().find_map(oddity)?;
        Some(format!("{}: a path in {} {why}", setting.origin, setting.key))
    });
    match remark {
        // An earlier start has made it, so the data is there.
        Some(remark) if paths.all(|path| Path::new(path).is_dir()) => Ok(Some(remark)),
        Some(remark) => Err(remark + "."),
        None => Ok(None),
    }
}

fn oddity(path: &str) -> Option<&'static str> {
    let has_drive = matches!(path.as_bytes(), [letter, b':', ..] if letter.is_ascii_alphabetic());
    Some(if has_drive {
        "is one of Windows"
    } else if path.starts_with(['"', '\'', '“']) || path.ends_with(['"', '\'', '”']) {
        "has quotes, which would be a part of its name; remove them"
    } else if path.starts_with(['~', '$']) || path.contains("${") {
        "has a ~ or a variable, which is not expanded; write the whole path"
    } else if path.contains(';') {
        "has a semicolon; separate directories by commas"
    } else if path
        .contains(|character: char| character.is_control() || (is_blank(character) && character != ' '))
    {
        "has an invisible character; write a backslash as \\\\"
    } else {
        return None;
    })
}
