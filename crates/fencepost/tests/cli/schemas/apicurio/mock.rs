//! A registry that answers like Apicurio 2, and below `/three` like Apicurio 3. Below `/plain` it has only Confluent's
//! API, and below `/closed` it refuses Apicurio's own. Below `/403` and `/503`, that is the status of an unknown path.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use serde_json::{Value, json};

const PROTO: &str =
    r#"syntax = "proto3"; message A { int32 a = 1; } message B { int32 b = 1; message C { int32 c = 1; } }"#;

/// An artifact's version.
struct Row {
    global_id: usize,
    content_id: usize,
    group: &'static str,
    name: &'static str,
    text: String,
}

fn rows() -> Vec<Row> {
    let record = |name: &str, field: &str, kind: &str| {
        json!({ "type": "record", "name": name, "fields": [{ "name": field, "type": kind }] }).to_string()
    };
    let number = |field| record("Row", field, "int");
    let rows = [
        (1, 1, "default", "rooms-key", number("id")),
        (2, 1, "default", "ovens-key", number("id")),
        (3, 2, "default", "rooms-value", number("celsius")),
        (4, 3, "default", "ovens-value", number("fahrenheit")),
        (5, 4, "default", "shop.Name", record("Name", "name", "string")),
        (6, 5, "team", "ways-value", number("miles")),
        (7, 6, "team", "ways-value", number("km")),
        (8, 7, "default", "shop.B", PROTO.to_owned()),
        (9, 8, "default", "shop.Trip", record("Trip", "leg", "Leg")),
        (10, 9, "team", "leg", record("Leg", "way", "Row")),
        (11, 10, "default", "notes", r#"{"type":"object"}"#.to_owned()),
        (12, 11, "default", "events-shop.Row", number("event")),
        (13, 12, "default", "disabled-value", number("old")),
        (14, 13, "default", "other-value", number("other")),
        (15, 14, "default", "sales-value", number("price")),
        (16, 15, "default", "shop.Refund", number("refund")),
        (17, 16, "default", "shop.Mac", json!({ "type": "fixed", "name": "Mac", "size": 6 }).to_string()),
    ];
    rows.map(|(global_id, content_id, group, name, text)| Row { global_id, content_id, group, name, text })
        .into()
}

pub(super) fn start() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map(Result::unwrap) {
            let head: Vec<_> =
                BufReader::new(&stream).lines().map(Result::unwrap).take_while(|it| !it.is_empty()).collect();
            let target = head[0].split(' ').nth(1).unwrap();
            let (status, body) = match answer(target) {
                _ if target.starts_with("/closed/apis/registry") => (403, String::new()),
                Some(Value::String(text)) => (200, text),
                Some(body) => (200, body.to_string()),
                None if target.starts_with("/403/") => (403, String::new()),
                None if target.starts_with("/503/") => (503, String::new()),
                None => (404, String::new()),
            };
            let _ = stream.write_all(format!("HTTP/1.0 {status} X\r\n\r\n{body}").as_bytes());
        }
    });
    url
}

fn answer(target: &str) -> Option<Value> {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    match &Vec::from_iter(path.split('/'))[1..] {
        ["apis", "registry", "v2", rest @ ..] => own(rest, query, false),
        ["three", "apis", "registry", "v3", rest @ ..] => own(rest, query, true),
        ["plain" | "403" | "503", rest @ ..]
        | ["apis", "ccompat", "v6", rest @ ..]
        | [_, "apis", "ccompat", "v7", rest @ ..] => compatible(rest),
        _ => None,
    }
}

fn compatible(path: &[&str]) -> Option<Value> {
    let mut rows = rows().into_iter();
    Some(match path {
        ["schemas", "ids", id] => json!({ "schema": rows.find(|it| it.has("contentId", id))?.text }),
        ["schemas", "ids", id, "versions"] => {
            rows.filter(|it| it.has("contentId", id)).map(|it| json!({ "subject": it.name })).collect()
        }
        ["subjects", name, "versions"] if rows.any(|it| it.name == *name) => json!([1]),
        _ => return None,
    })
}

fn own(path: &[&str], query: &str, is_three: bool) -> Option<Value> {
    let mut rows = rows().into_iter();
    Some(match path {
        ["system", "info"] => json!({ "version": "any" }),
        ["ids", "globalIds", "13"] => return None,
        ["ids", kind, id, rest @ ..] => {
            let row = rows.find(|it| it.has(kind.trim_end_matches('s'), id))?;
            if rest.is_empty() { row.text.into() } else { row.references() }
        }
        ["search", "artifacts"] => {
            let (filter, value) = query.split('&').next()?.split_once('=')?;
            // Apicurio 2 searches only the latest versions.
            let found = rows.filter(|it| it.has(filter, value) && (is_three || it.global_id != 6));
            let key = if is_three { "artifactId" } else { "id" };
            json!({ "artifacts": Value::from_iter(found.map(|it| json!({ "groupId": it.group, key: it.name }))) })
        }
        ["groups", group, "artifacts", name, "versions", rest @ ..] => {
            let mut versions = rows.filter(|it| it.group == *group && it.name == *name);
            match (rest, is_three) {
                ([], _) => {
                    let ids =
                        versions.map(|it| json!({ "globalId": it.global_id, "contentId": it.content_id }));
                    json!({ "versions": Value::from_iter(ids) })
                }
                (["1"], false) | (["1", "content"], true) => versions.next()?.text.into(),
                (["1", "references"], _) => versions.next()?.references(),
                _ => return None,
            }
        }
        _ => return None,
    })
}

impl Row {
    fn has(&self, field: &str, value: &str) -> bool {
        match field {
            "globalId" => value.parse() == Ok(self.global_id),
            "contentId" => value.parse() == Ok(self.content_id),
            _ => self.name == value,
        }
    }

    fn references(&self) -> Value {
        let (name, artifact) = match self.name {
            "shop.Trip" => ("Leg", "leg"),
            "leg" => ("Row", "ways-value"),
            _ => return json!([]),
        };
        json!([{ "name": name, "groupId": "team", "artifactId": artifact, "version": "1" }])
    }
}
