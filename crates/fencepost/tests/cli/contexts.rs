//! Where the client's settings come from. Source: docs/design/operator.md.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use serde_json::json;

use crate::support::{Ran, column, command};

/// A user whose current context has a password, at work in `project/src`.
struct Home(tempfile::TempDir);

impl Home {
    fn new() -> Self {
        let home = Self(tempfile::tempdir().unwrap());
        fs::create_dir_all(home.0.path().join("project/src")).unwrap();
        home.run("context set prod -b prod:9093 -X sasl.username=admin -X sasl.password=hunter2", &[]).ok();
        home.run("context use prod", &[]).ok();
        home
    }

    fn write(&self, path: &str, text: &str) {
        fs::write(self.0.path().join(path), text).unwrap();
    }

    fn run(&self, line: &str, variables: &[(&str, &str)]) -> Ran {
        let home = self.0.path();
        let ran = Ran::of(
            command(line)
                .env("HOME", home)
                .envs(variables.iter().copied())
                .current_dir(home.join("project/src")),
        );
        assert!(!format!("{ran:?}").contains("hunter2"), "{ran:?}");
        ran
    }

    /// `VALUE,ORIGIN` of a setting, or nothing.
    fn setting(&self, key: &str, flags: &str, variables: &[(&str, &str)]) -> String {
        let csv = self.run(&format!("config show -o csv {flags}"), variables).ok();
        csv.lines().find_map(|line| line.strip_prefix(&format!("{key},"))).unwrap_or_default().to_owned()
    }
}

/// A flag wins over the environment, the project's file, the user's file and the default, in this order.
#[test]
fn the_nearer_source_wins() {
    let home = Home::new();
    let timeout = |flags, variables| home.setting("default.api.timeout.ms", flags, variables);
    assert_eq!(timeout("", &[]), "30000,default");
    home.run("context set prod -X default.api.timeout.ms=1", &[]).ok();
    assert_eq!(timeout("", &[]), "1,context prod (user file)");
    home.write("project/.fencepost.yaml", "properties: {default.api.timeout.ms: 2}");
    home.run("context trust --yes", &[]).ok();
    assert!(timeout("", &[]).starts_with("2,project file /"));
    let variable = &[("FENCEPOST_DEFAULT_API_TIMEOUT_MS", "3")];
    assert_eq!(timeout("", variable), "3,FENCEPOST_DEFAULT_API_TIMEOUT_MS");
    assert_eq!(timeout("--context prod", variable), "1,context prod (--context)");
    home.write("project/src/c", "default.api.timeout.ms : 4\nhunter2\n");
    home.run("config show --command-config c", &[]).fails(2, "line 2 is not a setting");
    home.write("project/src/c", "default.api.timeout.ms : 4\nother.secret=hunter2\n");
    assert!(timeout("--context prod --command-config c", variable).starts_with("4,"));
    assert!(timeout("-X default.api.timeout.ms=5 --command-config c", variable).starts_with("5,"));
    assert!(home.run("config show --origin", &[]).ok().contains("ORIGIN"));
    home.run("config show -X sasl.pasword=hunter2", &[]).fails(2, "did you mean `sasl.password`?");
    assert!(home.run("config show -X linger.ms=5", &[]).stderr.starts_with("warning: ignored"));
}

/// CL5: the current context's password does not follow `-b` to other brokers.
#[test]
fn credentials_stay_with_their_brokers() {
    let home = Home::new();
    let has_password =
        |flags, variables| home.setting("sasl.password", flags, variables).starts_with("[hidden]");
    assert!(
        has_password("", &[])
            && has_password("-b prod:9093", &[])
            && has_password("--context prod -b other:1", &[])
    );
    assert!(!has_password("-b other:1", &[]) && !has_password("-X metadata.broker.list=other:1", &[]));
    assert!(!has_password("", &[("FENCEPOST_BROKERS", "other:1")]));
}

/// CL5: a cloned repository cannot redirect credentials, weaken TLS or select a context.
#[test]
fn a_project_file_needs_trust() {
    let home = Home::new();
    for text in [
        "context: prod",
        "properties: {enable.ssl.certificate.verification: false}",
        "properties: {metadata.broker.list: 'evil:1'}",
        "properties: {bootstrap.servers: 'localhost:1 evil:1'}",
        "properties: {bootstrap.servers: 'localhost:1,evil:1'}",
    ] {
        home.write("project/.fencepost.yaml", text);
        home.run("config show", &[]).fails(2, "context trust");
    }
    assert!(home.setting("bootstrap.servers", "--context prod", &[]).starts_with("prod:9093,"));
    home.run("context trust", &[]).fails(2, "evil:1");
    home.run("context trust --yes", &[]).ok();
    assert!(home.setting("bootstrap.servers", "", &[]).contains("evil:1"));
    assert_eq!(home.setting("sasl.password", "", &[]), "");
    home.write(
        "project/.fencepost.yaml",
        "{context: prod, properties: {bootstrap.servers: 'localhost:1,evil:1'}}",
    );
    home.run("config show", &[]).fails(2, "changed");

    home.write("project/.fencepost.yaml", "properties: {bootstrap.servers: 'localhost:1'}");
    assert!(home.setting("bootstrap.servers", "", &[]).starts_with("localhost:1,project file"));
    assert_eq!(home.setting("sasl.password", "", &[]), "");
    home.run("config show", &[("FENCEPOST_SASL_PASSWORD", "hunter2")]).fails(2, "context trust");
}

/// Contexts are stored for the user's eyes only.
#[test]
fn contexts_are_stored_and_deleted() {
    let home = Home::new();
    let path = ".config/fencepost/config.yaml";
    assert_eq!(home.0.path().join(path).metadata().unwrap().permissions().mode() & 0o777, 0o600);
    home.run("context set test -b test:1 -X ssl.ca.location=ca.pem", &[]).ok();
    home.run("context set copy --context prod --dry-run", &[]).ok();
    assert_eq!(column(&home.run("context -o json", &[]).data(), "current"), json!([true, false]));
    assert!(
        home.setting("ssl.truststore.location", "", &[("FENCEPOST_CONTEXT", "test")])
            .contains("/project/src/ca.pem")
    );
    home.run("context use prdo", &[]).fails(2, "did you mean `prod`?");
    home.run("context delete prod --yes", &[]).ok();
    assert_eq!(home.setting("bootstrap.servers", "", &[]), "localhost:9092,default");
    home.write(path, "contexts:\n  prod: hunter2");
    home.run("config show", &[]).fails(2, "line 2");
}
