//! `fencepost-history [--visible-within-ms N] FILE…`: judges the files as one history.
//! Exits with 1 for an anomaly, and with 2 for a bad file.

use std::path::PathBuf;
use std::process::ExitCode;

use fencepost_history::share::{self, ShareEntry};
use fencepost_history::{Entry, judge_with_visibility};

/// One mistake of a broker can cause thousands of anomalies.
const SHOWN_MAX: usize = 20;
const USAGE: &str = "usage: fencepost-history FILE... [--visible-within-ms N]";

fn main() -> ExitCode {
    let ((history, shared), within_ms) = match arguments().and_then(|(paths, ms)| Ok((read(paths)?, ms))) {
        Ok(read) => read,
        Err(sentence) => {
            eprintln!("fencepost-history: {sentence}");
            return ExitCode::from(2);
        }
    };
    let mut anomalies = judge_with_visibility(&history, within_ms);
    anomalies.extend(share::judge(&history, &shared));
    anomalies.iter().take(SHOWN_MAX).for_each(|anomaly| println!("{anomaly}"));
    println!("{} entries, {} anomalies", history.len() + shared.len(), anomalies.len());
    ExitCode::from(u8::from(!anomalies.is_empty()))
}

/// The files, and the time within which a commit must be visible; 0 if that is not promised.
fn arguments() -> Result<(Vec<PathBuf>, u64), String> {
    let (mut paths, mut within_ms) = (Vec::new(), 0);
    let mut arguments = std::env::args_os().skip(1);
    while let Some(argument) = arguments.next() {
        if argument == "--visible-within-ms" {
            within_ms = arguments.next().and_then(|it| it.to_str()?.parse().ok()).ok_or(USAGE)?;
        } else {
            paths.push(argument.into());
        }
    }
    Ok((paths, within_ms))
}

fn read(paths: Vec<PathBuf>) -> Result<(Vec<Entry>, Vec<ShareEntry>), String> {
    if paths.is_empty() || paths.iter().any(|path| path.to_string_lossy().starts_with('-')) {
        return Err(USAGE.to_owned());
    }
    let (mut history, mut shared) = (Vec::new(), Vec::new());
    for path in paths {
        let text = std::fs::read_to_string(&path).map_err(|error| error.to_string());
        let (entries, share_entries) =
            text.and_then(|text| share::parse(&text)).map_err(|why| format!("{}: {why}", path.display()))?;
        history.extend(entries);
        shared.extend(share_entries);
    }
    Ok((history, shared))
}
