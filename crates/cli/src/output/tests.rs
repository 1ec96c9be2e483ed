use super::*;
use crate::spec::Table;

fencepost_inspect::view! {
    struct Row {
        /// Text.
        name: &'static str,
        /// A time.
        seen_at_ms: Option<i64>,
        /// A nested object.
        owner: Option<Owner>,
    }

    struct Owner {
        /// A duration.
        idle_ms: i64,
        /// A list.
        ids: Vec<i64>,
    }
}

const SPEC: Spec = Spec::new("row list", "")
    .prints::<Vec<Row>>(&[Table::new("", "name owner.ids +seen_at_ms +owner.idle_ms")]);

fn named(name: &'static str) -> Row {
    Row { name, seen_at_ms: None, owner: None }
}

fn rows() -> [Row; 2] {
    let owner = Some(Owner { idle_ms: 192_000, ids: vec![1, i64::MAX] });
    [named("注文注文"), Row { name: "a,\"b", seen_at_ms: Some(86_400_000), owner }]
}

fn render(format: Format, rows: &[Row]) -> String {
    Renderer::new(SPEC, format, false).view(&value(serde_json::to_string(rows)).unwrap()).unwrap()
}

/// Columns are aligned by their width on the screen, and an empty table has its header.
#[test]
fn tables_are_aligned() {
    assert_eq!(
        render(Format::Table, &rows()),
        "NAME      IDS\n注文注文  -\na,\"b      1,9223372036854775807\n"
    );
    assert_eq!(render(Format::Table, &[]), "NAME  IDS\n");
    let wide = render(Format::Wide, &rows());
    assert!(wide.contains("1970-01-02T00:00:00Z (") && wide.ends_with(" ago)  3m 12s\n"), "{wide}");
}

/// The columns of CSV come from the type, so they do not depend on which values are null.
#[test]
fn csv_has_every_field() {
    let lines = "name,seen_at_ms,owner.idle_ms,owner.ids\n注文注文,,,\n\"a,\"\"b\",86400000,192000,\"[1,9223372036854775807]\"\n";
    assert_eq!(render(Format::Csv, &rows()), lines);
    assert!(render(Format::Csv, &[named("=1+1"), named("-1")]).ends_with("\n'=1+1,,,\n-1,,,\n"));
}

/// CL3: no format passes a control character on, and no timestamp is too large.
#[test]
fn hostile_values_are_harmless() {
    let name = "\x1b[2J\u{9b}2J\r\x07";
    let rows = [i64::MIN, i64::MAX].map(|ms| Row { seen_at_ms: Some(ms), ..named(name) });
    for format in <Format as clap::ValueEnum>::value_variants() {
        let text = render(*format, &rows);
        assert!(!text.contains(|c: char| c.is_control() && c != '\n'), "{text:?}");
    }
    assert_eq!(value(Ok(render(Format::Json, &rows))).unwrap()["data"][0]["name"], name);
}

/// Items that are printed one at a time make the same document as their list.
#[test]
fn a_stream_equals_its_list() {
    let stream = |format| {
        let mut renderer = Renderer::new(SPEC, format, false);
        rows().map(|row| renderer.item(value(serde_json::to_string(&row)).unwrap()).unwrap()).concat()
    };
    for format in [Format::Table, Format::Ndjson, Format::Yaml, Format::Csv] {
        assert_eq!(stream(format), render(format, &rows()));
    }
    assert_eq!(
        value(Ok(stream(Format::Json) + "]}")).unwrap(),
        value(Ok(render(Format::Json, &rows()))).unwrap()
    );
}
