//! Parsers of argument values.

use std::time::{Duration, UNIX_EPOCH};

use crate::failure::Failure;

/// A hundred years, which can be added to any instant.
const DURATION_MAX: Duration = Duration::from_hours(100 * 365 * 24);

/// A duration with a unit, such as `500ms` or `1h 30m`.
pub fn duration(text: &str) -> Result<Duration, String> {
    let duration = humantime::parse_duration(text).ok().filter(|duration| *duration <= DURATION_MAX);
    duration.ok_or_else(|| "expected a duration with a unit, such as 500ms, 30s or 15m".to_owned())
}

/// Milliseconds since 1970, from such a number, a UTC time, or a duration before now.
pub fn time_ms(text: &str) -> Result<i64, String> {
    let absolute = || humantime::parse_rfc3339_weak(text).ok()?.duration_since(UNIX_EPOCH).ok();
    let relative = || Some(UNIX_EPOCH.elapsed().ok()?.saturating_sub(duration(text).ok()?));
    let since_1970 = text.parse().ok().map(Duration::from_millis).or_else(absolute).or_else(relative);
    since_1970.and_then(|time| time.as_millis().try_into().ok()).ok_or_else(|| {
        "expected a UTC time such as 2026-03-01T12:00:00Z, an age such as 2h, or milliseconds since 1970"
            .to_owned()
    })
}

/// Splits each `KEY=VALUE`. This is not left to clap, whose error would repeat a text that may hold a secret.
pub fn pairs(texts: &[String]) -> Result<Vec<(String, String)>, Failure> {
    let pair = |text: &String| match text.split_once('=') {
        Some((key, value)) => Ok((key.trim().to_owned(), value.to_owned())),
        None => {
            let key = text.split([' ', ':']).next().unwrap_or_default();
            Err(Failure::usage(format!("expected KEY=VALUE, but no = follows `{key}`")))
        }
    };
    texts.iter().map(pair).collect()
}
