//! `fencepost-history FILE…`: judges the files as one history. Exits with 1 for an anomaly, and with 2 for a bad file.

use std::process::ExitCode;

use fencepost_history::{Entry, judge, parse};

/// One mistake of a broker can cause thousands of anomalies.
const SHOWN_MAX: usize = 20;

fn main() -> ExitCode {
    let history = match read(std::env::args_os().skip(1).map(Into::into).collect()) {
        Ok(history) => history,
        Err(sentence) => {
            eprintln!("fencepost-history: {sentence}");
            return ExitCode::from(2);
        }
    };
    let anomalies = judge(&history);
    anomalies.iter().take(SHOWN_MAX).for_each(|anomaly| println!("{anomaly}"));
    println!("{} entries, {} anomalies", history.len(), anomalies.len());
    ExitCode::from(u8::from(!anomalies.is_empty()))
}

fn read(paths: Vec<std::path::PathBuf>) -> Result<Vec<Entry>, String> {
    if paths.is_empty() || paths.iter().any(|path| path.to_string_lossy().starts_with('-')) {
        return Err("usage: fencepost-history FILE...".to_owned());
    }
    let mut history = Vec::new();
    for path in paths {
        let text = std::fs::read_to_string(&path).map_err(|error| error.to_string());
        history
            .extend(text.and_then(|text| parse(&text)).map_err(|why| format!("{}: {why}", path.display()))?);
    }
    Ok(history)
}
