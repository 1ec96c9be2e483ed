//! The proxies and redirects on the way to the controller's jars. `testing/interop/one_command` has whole downloads.

use crate::support::{Ran, command};
use crate::web::Web;

fn empty() -> Web {
    Web::start(|_| ("404 Not Found".to_owned(), String::new()))
}

fn fetch(mirror: &str, variables: &[(&str, &str)]) {
    let home = tempfile::tempdir().unwrap();
    let mut command = command(&format!("controller --fetch-only --mirror {mirror}"));
    let ran =
        Ran::of(command.env("HOME", home.path()).envs(variables.iter().copied())).fails(1, "cannot fetch");
    assert!(!ran.stderr.contains("secret"), "{ran:?}");
}

/// `no_proxy` names whole labels.
#[test]
fn the_variables_choose_the_proxy() {
    let [mirror, secure, general] = [empty(), empty(), empty()];
    let host = format!("localhost:{}", mirror.address.port());
    let proxies = [secure.address.to_string(), format!("http://{}", general.address)];
    let except = |hosts| [("HTTPS_PROXY", &*proxies[0]), ("all_proxy", &*proxies[1]), ("no_proxy", hosts)];
    fetch(&format!("https://{host}"), &except("host"));
    assert!(secure.requests()[0].starts_with(&format!("CONNECT {host} ")));
    fetch(&format!("http://{host}"), &except("host"));
    assert!(general.requests()[0].starts_with(&format!("GET http://{host}/")));
    assert!(mirror.requests().is_empty());
    fetch(&format!("http://{host}/all"), &except("x, .localhost,"));
    assert!(mirror.requests()[0].starts_with("GET /all/") && general.requests().is_empty());
}

/// Repositories often redirect to a store of objects.
#[test]
fn a_password_stays_with_its_server() {
    let has_login = |request: &String| request.contains("authorization: Basic YW5uOnNlY3JldA==");
    let store = Web::start(|request| {
        let head = if request.starts_with("GET /c ") { "302 Found\r\nlocation: /d" } else { "404 Not Found" };
        (head.to_owned(), String::new())
    });
    let elsewhere = format!("http://{}/c", store.address);
    let mirror = Web::start(move |request| {
        let next = if request.starts_with("GET /b ") { &elsewhere } else { "/b" };
        (format!("302 Found\r\nlocation: {next}"), String::new())
    });
    fetch(&format!("http://ann:secret@{}/a", mirror.address), &[]);
    assert!(mirror.requests()[..2].iter().all(has_login));
    assert!(!store.requests()[..2].iter().any(has_login));
}
