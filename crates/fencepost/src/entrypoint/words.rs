//! Splits a shell script into commands and words, and expands the few things that start scripts put into variables.

use std::net::ToSocketAddrs;

use fencepost_input::Variables;

/// The commands, which `;`, `&`, `&&` and line ends separate. Quotes are removed, and `$(…)` stays inside its word.
pub(super) fn commands(script: &str) -> Vec<Vec<String>> {
    let mut commands = vec![Vec::new()];
    let mut word: Option<String> = None;
    let mut quote = None;
    let mut depth = 0_usize;
    let mut characters = script.chars().chain(['\n']);
    while let Some(character) = characters.next() {
        match character {
            '\\' if quote != Some('\'') => match characters.next() {
                Some('\n') | None => {}
                Some(next) if quote.is_none() || "\"\\".contains(next) => {
                    word.get_or_insert_default().push(next)
                }
                Some(next) => word.get_or_insert_default().extend(['\\', next]),
            },
            '(' | ')'
                if quote != Some('\'')
                    && (depth > 0 || word.as_ref().is_some_and(|it| it.ends_with('$'))) =>
            {
                depth = if character == '(' { depth + 1 } else { depth.saturating_sub(1) };
                word.get_or_insert_default().push(character);
            }
            _ if depth > 0 => word.get_or_insert_default().push(character),
            _ if quote == Some(character) => quote = None,
            _ if quote.is_some() => word.get_or_insert_default().push(character),
            '"' | '\'' => {
                quote = Some(character);
                word.get_or_insert_default();
            }
            '#' if word.is_none() => {
                characters.find(|next| *next == '\n');
                commands.push(Vec::new());
            }
            ' ' | '\t' | '\r' | '\n' | ';' | '&' => {
                commands.last_mut().expect("there is always one").extend(word.take());
                if "\n;&".contains(character) {
                    commands.push(Vec::new());
                }
            }
            _ => word.get_or_insert_default().push(character),
        }
    }
    // An unclosed quote joins the following words into an unknown command.
    commands.extend(word.map(|_| vec!["an unclosed quote".to_owned()]));
    commands.retain(|words| !words.is_empty());
    commands
}

/// Replaces `$NAME`, `${NAME}` and `$(hostname …)`; `None` for a variable that is not set, and for anything else that needs a shell.
pub(super) fn expand(word: &str, variables: &Variables) -> Option<String> {
    let mut expanded = String::new();
    let mut rest = Some(word).filter(|word| !word.contains('`'))?;
    while let Some((before, reference)) = rest.split_once('$') {
        expanded.push_str(before);
        if let Some(inside) = reference.strip_prefix('(') {
            let command;
            (command, rest) = inside.split_once(')')?;
            expanded += &hostname(command)?;
            continue;
        }
        let name_end = reference.find(|it: char| !it.is_ascii_alphanumeric() && it != '_');
        let name;
        (name, rest) = match reference.strip_prefix('{') {
            Some(inside) => inside.split_once('}')?,
            None => reference.split_at(name_end.unwrap_or(reference.len())),
        };
        expanded += variables.get(name)?;
    }
    Some(expanded + rest)
}

/// What `hostname` prints. With `-i` that is the first address, which is also what a pipe after it would pick.
fn hostname(command: &str) -> Option<String> {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").ok()?.trim().to_owned();
    match command.split_whitespace().collect::<Vec<_>>()[..] {
        ["hostname"] => Some(name),
        ["hostname", "-i"] | ["hostname", "-i", "|", "cut" | "awk", ..] => {
            let address = (name, 0).to_socket_addrs().ok()?.min_by_key(|address| address.is_ipv6())?;
            Some(address.ip().to_string())
        }
        _ => None,
    }
}
