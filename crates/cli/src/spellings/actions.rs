//! The flags that Kafka's tools have in place of a verb, and the defaults that come with them.

use super::configs;
use super::line::Line;
use crate::failure::Failure;

/// A noun, a flag and its command.
const ACTIONS: [(&str, &str, &str); 21] = [
    ("topic", "--list", "topic list"),
    ("topic", "--describe", "topic describe"),
    ("topic", "--create", "topic create"),
    ("topic", "--delete", "topic delete"),
    ("topic", "--alter", "topic add-partitions"),
    ("group", "--list", "group list"),
    ("group", "--describe", "group describe"),
    ("group", "--delete", "group delete"),
    ("group", "--delete-offsets", "group delete-offsets"),
    ("group", "--reset-offsets", "group seek"),
    ("acl", "--list", "acl list"),
    ("acl", "--add", "acl create"),
    ("acl", "--remove", "acl delete"),
    ("config", "--describe", "config get"),
    ("config", "--alter", "config set"),
    ("reassign", "--generate", "reassign plan"),
    ("reassign", "--execute", "reassign run"),
    ("reassign", "--verify", "reassign wait"),
    ("reassign", "--cancel", "reassign cancel"),
    ("reassign", "--list", "reassign status"),
    ("log-dir", "--describe", "log-dir replicas"),
];
const HEALTH_FILTERS: [&str; 4] = [
    "--under-replicated-partitions",
    "--unavailable-partitions",
    "--under-min-isr-partitions",
    "--at-min-isr-partitions",
];

pub(super) fn is_given(noun: &str, line: &Line) -> bool {
    ACTIONS.iter().any(|(own, flag, _)| *own == noun && line.has(&[flag]))
}

/// Removes the action from the arguments after `noun`, and returns its command.
pub(super) fn take(noun: &str, line: &mut Line) -> Result<Option<&'static str>, Failure> {
    if let Some(verb) = line.first_operand() {
        return Ok((noun == "topic" && verb == "alter-config").then(|| configs::of_rpk(line)));
    }
    match ACTIONS.iter().find(|(own, flag, _)| *own == noun && line.take(flag)) {
        Some((.., path)) => with_defaults(path, line).map(Some),
        // These tools do only one thing.
        None if noun == "leader" && line.has(&["--election-type"]) => Ok(Some("leader elect")),
        None if noun == "topic" && line.has(&["--offset-json-file"]) => Ok(Some("topic delete-records")),
        None if noun == "topic" && line.has(&["--time"]) => Ok(Some("topic offset-at")),
        None => Ok(None),
    }
}

fn with_defaults(path: &'static str, line: &mut Line) -> Result<&'static str, Failure> {
    match path {
        "topic describe" if line.has(&HEALTH_FILTERS) => {
            return Err(Failure::usage("`topic` has no filter by the state of replicas")
                .hint("`fencepost cluster replicas` lists those that lag or are offline"));
        }
        "topic describe" if !line.has(&["--topic"]) => return Ok("topic list"),
        "group describe" if line.take("--all-groups") => return Ok("group list"),
        "group seek" if !line.has(&["--execute", "--yes", "-y"]) => line.push("--dry-run"),
        "acl create" | "acl delete" => exact_acl(line),
        "config get" => return configs::describe(line),
        "config set" => return configs::alter(line),
        "reassign run" => ["--no-wait", "--yes"].into_iter().for_each(|flag| line.push(flag)),
        "reassign wait" if line.take("--preserve-throttles") => return Ok("reassign status"),
        _ => {}
    }
    Ok(path)
}

/// In our filters a part that is left out matches anything, so `--remove` would delete more than it does in kafka-acls.
fn exact_acl(line: &mut Line) {
    line.rename("--resource-pattern-type", "--pattern=");
    line.or("--pattern", "literal");
    for permission in ["allow", "deny"] {
        if line.has(&[&format!("--{permission}-principal")]) && !line.has(&["--host"]) {
            line.or(&format!("--{permission}-host"), "*");
        }
    }
    if line.has(&["--allow-principal", "--deny-principal"]) && !line.has(&["--producer", "--consumer"]) {
        line.or("--operation", "All");
    }
}
