use fencepost_inspect::shape::Field;

use super::*;
use crate::frame::spec::Table;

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

impl Renderer {
    fn document(&mut self, json: String) -> io::Result<String> {
        let mut out = Vec::new();
        self.view(&Value::parse(&json), &mut out).map(|()| String::from_utf8(out).unwrap())
    }

    fn one(&mut self, json: &str) -> io::Result<String> {
        let mut out = Vec::new();
        self.item(json, &mut out).map(|()| String::from_utf8(out).unwrap())
    }
}

fn render(format: Format, rows: &[Row]) -> String {
    Renderer::new(SPEC, format, false).document(serde_json::to_string(rows).unwrap()).unwrap()
}

fn value(json: serde_json::Result<String>) -> serde_json::Result<serde_json::Value> {
    serde_json::from_str(&json?)
}

/// A long list is parsed in parts, and any text is the same string to a reader of YAML.
#[test]
fn every_format_keeps_every_value() {
    let pieces = [
        "", " ", "no", "1", "0x1", ".5", "-", ": ", " #", "'", "\"", "\\", "\n", "\u{85}", "\u{2028}", "é",
        "__", "a", "[", "~", ",",
    ];
    let texts =
        pieces.iter().flat_map(|a| pieces.iter().map(move |b| format!("{a}{b}"))).chain(["k".repeat(2_000)]);
    let rows = texts.map(|text| serde_json::json!({ "name": text, "owner": { "ids": [[], {}, [1, { &text: [-0.5, null] }]] } }));
    let view = serde_json::Value::from_iter(rows);
    let print = |format| Renderer::new(SPEC, format, false).document(view.to_string()).unwrap();
    assert_eq!(yaml_serde::from_str::<serde_json::Value>(&print(Format::Yaml)).unwrap()["data"], view);
    assert_eq!(value(Ok(print(Format::Json))).unwrap()["data"], view);
    assert_eq!(
        serde_json::Value::from_iter(
            print(Format::Ndjson).split_terminator('\n').map(|it| value(Ok(it.to_owned())).unwrap())
        ),
        view
    );
    let names = csv::Reader::from_reader(print(Format::Csv).as_bytes())
        .into_records()
        .map(|it| it.unwrap()[0].to_owned())
        .collect::<Vec<_>>();
    for (name, row) in names.iter().zip(view.as_array().unwrap()) {
        assert!(name.ends_with(&*text::escape(row["name"].as_str().unwrap())), "{name}");
    }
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
        rows().map(|row| renderer.one(&serde_json::to_string(&row).unwrap()).unwrap()).concat()
    };
    for format in [Format::Table, Format::Ndjson, Format::Yaml, Format::Csv] {
        assert_eq!(stream(format), render(format, &rows()));
    }
    assert_eq!(
        value(Ok(stream(Format::Json) + "]}")).unwrap(),
        value(Ok(render(Format::Json, &rows()))).unwrap()
    );
}

/// A view that is printed in parts, any of which may be empty, has the text of the whole view. Its other fields are those of the last part.
#[test]
fn the_parts_of_a_view_equal_the_whole() {
    fencepost_inspect::view! {
        struct Listing {
            /// The rows.
            rows: Vec<Row>,
            /// A field that changes until the end.
            total: usize,
            /// A list behind the rows.
            omissions: Vec<Owner>,
        }
    }
    const LISTING: Spec = Spec::new("row list", "").prints::<Listing>(&[Table::new("rows", "name")]);
    let print = |format, parts: &[usize]| {
        let (mut renderer, mut out, mut total) = (Renderer::new(LISTING, format, false), Vec::new(), 0);
        // The second view is that of a watch.
        for (at, count) in parts.iter().enumerate().cycle().take(2 * parts.len()) {
            total += count;
            let rows =
                (0..*count).map(|_| Row { name: "a\u{9b}", ..rows().into_iter().next_back().unwrap() });
            let omissions = vec![Owner { idle_ms: total as i64, ids: Vec::new() }];
            let json = serde_json::to_string(&Listing { rows: rows.collect(), total, omissions }).unwrap();
            renderer.print(&Value::parse(&json), at + 1 == parts.len(), &mut out).unwrap();
        }
        String::from_utf8(out).unwrap()
    };
    for format in <Format as clap::ValueEnum>::value_variants() {
        for parts in [&[1, 1][..], &[0, 0], &[0, 2, 0], &[400, 0, 400]] {
            assert_eq!(print(*format, parts), print(*format, &[parts.iter().sum()]), "{parts:?}");
        }
    }
}

fn on_screen(screen: usize) -> Renderer {
    let mut renderer = Renderer::new(SPEC, Format::Table, false);
    renderer.layout.screen = Some(screen);
    renderer
}

/// CL6: a name that does not fit gets its own line, once, and a list wraps in its column.
#[test]
fn a_narrow_screen_cuts_no_name() {
    let long = "注文注文 注文注文注文注文注文注文";
    let owner = Some(Owner { idle_ms: 0, ids: (1000..1008).collect() });
    let rows = [named("short"), Row { owner, ..named(long) }, named(long)];
    let text = on_screen(36).document(serde_json::to_string(&rows).unwrap()).unwrap();
    let expected = format!(
        "NAME   IDS\nshort  -\n{long}\n       1000,1001,1002,1003,1004,\n       1005,1006,1007\n       -\n"
    );
    assert_eq!(text, expected);
    let mut stream = on_screen(36);
    let items = rows.map(|row| stream.one(&serde_json::to_string(&row).unwrap()).unwrap());
    assert_eq!(items.concat(), expected);
}

/// A value in which every field is set, with `name` for each text.
fn sample(shape: &Shape, name: &str) -> serde_json::Value {
    match shape {
        Shape::Text | Shape::Any => name.into(),
        Shape::Number => 1_772_366_400_123_i64.into(),
        Shape::Flag => true.into(),
        Shape::Optional(inner) => sample(inner, name),
        Shape::List(element) => vec![sample(element, name), sample(element, "short")].into(),
        Shape::Object(fields) => {
            // A setting's key and value make one word.
            let field = |it: &Field| {
                (it.name.into(), sample(it.shape, if it.name == "readable" { "7d" } else { name }))
            };
            serde_json::Value::Object(fields.iter().map(field).collect())
        }
    }
}

/// CL6 for every command, also those that are added later.
#[test]
fn every_table_fits_the_screen() {
    const NAME: &str = "enrichment-KSTREAM-AGGREGATE-STATE-STORE-0000000003-repartition";
    for spec in crate::commands::all().iter().map(|entry| entry.declaration.spec) {
        let Some(view) = spec.shape.map(|shape| sample(shape, NAME)) else { continue };
        for format in [Format::Table, Format::Wide] {
            let piped = Renderer::new(spec, format, false).document(view.to_string()).unwrap();
            for screen in [1, 40, 80, 120] {
                let mut renderer = Renderer::new(spec, format, true);
                renderer.layout.screen = Some(screen);
                let text = renderer.document(view.to_string()).unwrap();
                let fits = text.lines().all(|line| wrap::width(line) <= screen);
                assert!(fits || screen < 80, "{} at {screen}:\n{text}", spec.path);
                assert_eq!(text.contains(NAME), piped.contains(NAME), "{}", spec.path);
                assert_eq!(text.matches("enrichment").count(), text.matches(NAME).count(), "{text}");
                assert!(!text.contains(wrap::BREAK) && !piped.contains(wrap::BREAK), "{}", spec.path);
            }
        }
    }
}

#[test]
fn messages_and_foreign_tables_are_wrapped() {
    assert_eq!(
        wrap::message("hint: see `fencepost txn list` for more", 22),
        "hint: see\n`fencepost txn list`\nfor more"
    );
    assert_eq!(
        wrap::fold("  offsets  records  largest time", 20),
        "  offsets  records\n        largest time"
    );
    assert_eq!(wrap::fold("  0        1        -           x", 20), "  0        1\n        -\n        x");
}

/// Each control character is found alone, and its neighbours in UTF-8 stay.
#[test]
fn json_has_no_character_that_a_terminal_obeys() {
    for code in 0x7e..=0xa1 {
        let json = format!("\"a{}\"", char::from_u32(code).unwrap());
        let escaped = format!("\"a\\u{code:04x}\"");
        assert_eq!(
            &super::printable_json(&json),
            if (0x7f..=0x9f).contains(&code) { &escaped } else { &json }
        );
    }
}
