//! The input of `fencepost verify`.

use std::path::{Path, PathBuf};

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, ValueEnum, value_parser};
use fencepost_cli::SavedRecord;
use fencepost_cli::prelude::*;
use fencepost_inspect::text::now_ms;
use fencepost_verify::{Input, Record};

const FILE_BYTES_MAX: u64 = 16 << 20;
const RECORDS_MAX: usize = 100_000;

#[derive(Args)]
pub(super) struct Source {
    /// Feed the lines of this file [default: generated JSON with id, key, amount and text].
    #[arg(long, value_name = "FILE")]
    records: Option<PathBuf>,
    /// What a line is: a value, or a record as `consume -o ndjson` prints it [default: by the first line].
    #[arg(long, short = 'i', value_name = "FORMAT", requires = "records")]
    input: Option<Lines>,
    /// Split each line into key and value at the first occurrence of this text; \t is a tab.
    #[arg(long, short = 'K', value_name = "TEXT", requires = "records", conflicts_with = "input")]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    key_separator: Option<String>,
    /// The number of generated records.
    #[arg(long, value_name = "N", default_value_t = 120, conflicts_with = "records")]
    #[arg(value_parser = value_parser!(u32).range(3..=RECORDS_MAX as i64))]
    count: u32,
    /// The partitions of each topic.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = value_parser!(u16).range(1..=256))]
    partitions: u16,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Lines {
    #[value(name = "lines")]
    Values,
    Ndjson,
}

impl Source {
    pub(super) fn read(&self, session: &Session, topics: Vec<String>) -> Result<Input, Failure> {
        let partitions = self.partitions.into();
        let Some(path) = &self.records else {
            return Ok(Input::generated(topics, partitions, self.count as usize, now_ms()));
        };
        let input = self
            .read_file(session, path)
            .and_then(|records| Input::given(topics, partitions, records, now_ms()));
        input.map_err(|reason| Failure::usage(format!("{}: {reason}", path.display())))
    }

    fn read_file(&self, session: &Session, path: &Path) -> Result<Vec<Record>, String> {
        let text =
            fencepost_input::text::read_file(path, FILE_BYTES_MAX).map_err(|error| error.to_string())?;
        let lines = (1..).zip(text.lines()).filter(|(_, line)| !line.is_empty());
        if lines.clone().count() > RECORDS_MAX {
            return Err(format!("it has more than {RECORDS_MAX} records"));
        }
        let is_guessed = self.input.is_none()
            && self.key_separator.is_none()
            && lines.clone().next().is_some_and(|(_, line)| SavedRecord::parse(line).is_ok());
        if is_guessed {
            session.note("note: reading the lines as records with key and value; `--input lines` takes each as a value");
        }
        let parse = |line| {
            if is_guessed || self.input == Some(Lines::Ndjson) {
                saved(line)
            } else {
                self.split(line).map(Some)
            }
        };
        lines
            .filter_map(|(number, line)| {
                parse(line).map_err(|reason| format!("line {number}: {reason}")).transpose()
            })
            .collect()
    }

    fn split(&self, line: &str) -> Result<Record, String> {
        let Some(separator) = &self.key_separator else {
            return Ok(Record { value: Some(line.into()), ..Record::default() });
        };
        let (key, value) =
            line.split_once(&separator.replace(r"\t", "\t")).ok_or("it lacks the key separator")?;
        Ok(Record { key: Some(key.into()), value: Some(value.into()), ..Record::default() })
    }
}

fn saved(line: &str) -> Result<Option<Record>, String> {
    Ok(SavedRecord::parse(line)?.map(|it| Record {
        key: it.key,
        value: it.value,
        headers: it.headers,
        timestamp_ms: it.timestamp_ms,
        partition: it.partition,
    }))
}
