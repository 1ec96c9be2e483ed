//! Sessions and re-authentication (security §5).

use fencepost_kit::{plain_batch, requests};

use super::*;

const SHORT: (&str, &str) = ("connections.max.reauth.ms", "5000");

/// A handshake that cannot begin a re-authentication is an ordinary failed request.
/// Covers: security trap 11
#[test]
fn a_renewal_needs_a_lifetime_and_a_pause() {
    let (endless, client) = (logged_in(&world(&[]), "ann"), logged_in(&world(&[SHORT]), "ann"));
    assert_eq!(begin(&client, "PLAIN", "\0ann\0a").session_lifetime_ms, 5_000);
    client.world().advance_ms(999);
    for client in [&endless, &client] {
        assert_eq!(ask(client, 1, &handshake("PLAIN")).error_code, ILLEGAL);
        assert_eq!(ask(client, 2, &token("\0ann\0a")).error_code, ILLEGAL);
        assert!(is_served(client));
    }
    client.world().advance_ms(1);
    assert_eq!(begin(&client, "PLAIN", "\0ann\0a").error_code, 0);
}

/// After its end a session can only be renewed, whether or not the client was told its lifetime.
/// Covers: security trap 12, security trap 13
/// Keys: connections.max.reauth.ms
#[test]
fn a_session_ends_at_the_next_request() {
    let world = world(&[SHORT]);
    let (late, renewing, untold) = (logged_in(&world, "ann"), logged_in(&world, "ann"), connect(&world));
    ask(&untold, 1, &handshake("PLAIN"));
    ask(&untold, 0, &token("\0ann\0a"));
    world.advance_ms(5_000);
    assert_eq!([&late, &untold].map(is_served), [true; 2]);
    world.advance_ms(1);
    begin(&renewing, "PLAIN", "\0ann\0a");
    assert_eq!([&late, &untold, &renewing].map(is_served), [false, false, true]);
}

/// Valid credentials of another user, or of another mechanism, end the connection.
/// Covers: security trap 14
#[test]
fn a_renewal_keeps_principal_and_mechanism() {
    let world = world(&[SHORT, ("fencepost.bootstrap.scram", "SCRAM-SHA-256=[name=ann,password=p]")]);
    let (other_user, other_mechanism) = (logged_in(&world, "ann"), logged_in(&world, "ann"));
    assert_eq!(begin(&other_user, "PLAIN", "\0ben\0b").error_code, FAILED);
    assert_eq!(ask(&other_mechanism, 1, &handshake(SHA_256)).error_code, 0);
    let first = other_mechanism.send(2, &token("n,,n=ann,r=x"));
    world.advance_ms(DELAY_MS);
    assert!(is_closed(&first.outcome) && !is_served(&other_user) && !is_served(&other_mechanism));
}

/// A deleted user keeps the session, and cannot renew it.
/// Covers: security trap 10
#[test]
fn a_deleted_user_fails_at_the_next_login() {
    let world = world(&[SHORT, ("fencepost.bootstrap.scram", "SCRAM-SHA-256=[name=ann,password=p]")]);
    let client = connect(&world);
    scram(&client, SHA_256, "ann", "p", "");
    delete_user(&world, "ann");
    assert!(is_served(&client));
    assert_eq!(scram(&client, SHA_256, "ann", "p", "").error_code, FAILED);
}

/// Requests that wait for a sync get their responses after a renewal, even after one that fails.
#[test]
fn requests_in_flight_outlast_a_renewal() {
    let world = world(&[SHORT]);
    world.create_topic("t", 1);
    let client = logged_in(&world, "ann");
    let produces = ["\0ann\0a", "\0ann\0wrong"].map(|text| {
        world.advance_ms(1_000);
        let mut request = requests::produce(None, -1, vec![("t", 0, plain_batch(world.now().wall, &["v"]))]);
        request.timeout_ms = 60_000;
        let produce = client.send(9, &request);
        begin(&client, "PLAIN", text);
        produce
    });
    assert!(produces.iter().all(|produce| !produce.is_done()));
    world.settle();
    assert_eq!(
        produces.map(|produce| produce.response().responses[0].partition_responses[0].base_offset),
        [0, 1]
    );
}
