//! Compares back-to-back single-record transactions with Apache Kafka, using real clients and a minimal one.

use std::fmt::Write;
use std::io::{BufRead, BufReader};
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::{machine, median};
use crate::broker::{Broker, End, Program, Setup};
use crate::process::Guarded;
use crate::summary::Summary;
use crate::{interop, process, workspace};

const STEP_MAX: Duration = Duration::from_secs(120);
/// Length of one measurement.
const SECONDS: u32 = 10;
/// Matches Kafka's default durability.
const PAGE_CACHE: &str = "fencepost.durability=page-cache";
/// Gives Kafka the durability of `fsync`: each batch is on disk when it is acknowledged.
const KAFKA_FSYNC: &str = "log.flush.interval.messages=1";
const CONTENDERS: [Contender; 5] =
    [Contender::Kafka, Contender::PageCache, Contender::KafkaFsync, Contender::Fsync, Contender::Memory];
/// Each durability: its name, and the columns of Kafka and of Fencepost.
const DURABILITIES: [(&str, usize, usize); 2] = [("page-cache", 0, 1), ("fsync", 2, 3)];
/// The column that measures only the client.
const ALONE: usize = 4;

/// The broker being measured.
#[derive(Clone, Copy)]
enum Contender {
    Kafka,
    PageCache,
    KafkaFsync,
    Fsync,
    /// A proxy that replays responses from memory, so that only the client is measured.
    Memory,
}

impl Contender {
    fn name(self) -> &'static str {
        match self {
            Contender::Kafka => "Apache Kafka 4.4",
            Contender::PageCache => "Fencepost, `page-cache`",
            Contender::KafkaFsync => "Apache Kafka 4.4, flushing",
            Contender::Fsync => "Fencepost, `fsync`",
            Contender::Memory => "the client alone",
        }
    }

    fn program(self) -> Program {
        match self {
            Contender::Kafka | Contender::KafkaFsync => Program::Kafka,
            Contender::PageCache | Contender::Fsync | Contender::Memory => Program::Fencepost,
        }
    }
}

/// The notes below the table.
const NOTES: &str = "\
- *The client alone*: `crates/client/examples/from_memory.rs` proxies a broker for 20 transactions, then replays the last responses
  from memory. This is the client's rate when the broker does no work, and so an upper bound for any broker with this
  client.
- librdkafka uses transaction versions 0 and 1, so it sends AddPartitionsToTxn, Produce and EndTxn in sequence. Each AddPartitionsToTxn
  response starts a 1 ms timer that the next AddPartitionsToTxn waits for, and its threads sleep in whole milliseconds. One producer
  therefore stays below 1,000 transactions per second on any broker. The wait also gives Kafka time to complete the previous
  transaction, so this client rarely gets CONCURRENT_TRANSACTIONS, which costs it 20 ms.
- *Read-process-write*: a group consumer reads a record, and the transaction writes one record and the consumer's offset. AddOffsetsToTxn
  has no timer, so it arrives while Kafka is still completing the previous transaction, and the client backs off for 100 ms.
- *Flushing*: Kafka with `log.flush.interval.messages=1`, which gives the same guarantee as `fsync`.
- `fsync`: a transaction needs four sequential syncs: the added partition, the record, the decision and the marker. Each goes to a different
  file than the previous one and must not survive a power loss without it. The Complete record shares the next transaction's first sync.
- Compare ratios, not absolute rates, because the machine may have had other load. Such load slows Kafka more than it slows a client
  that is waiting for its own timer.
";

/// The client being measured.
#[derive(Clone, Copy)]
enum Client {
    Java,
    Raw,
    Librdkafka,
    LibrdkafkaReads,
}

impl Client {
    const ALL: [Client; 4] = [Client::Java, Client::Raw, Client::Librdkafka, Client::LibrdkafkaReads];

    fn name(self) -> &'static str {
        match self {
            Client::Java => "Java 4.4",
            Client::Raw => "raw (`crates/client`, transaction version 2)",
            Client::Librdkafka => "librdkafka (confluent-kafka for Python)",
            Client::LibrdkafkaReads => "librdkafka, read-process-write",
        }
    }

    /// The target, as a multiple of Kafka's rate.
    fn wanted(self) -> f64 {
        match self {
            Client::Java => 20.0,
            Client::Raw => 40.0,
            Client::Librdkafka | Client::LibrdkafkaReads => 10.0,
        }
    }
}

/// The results for one client and one broker.
#[derive(Clone, Copy)]
struct Figures {
    per_second: f64,
    median_ms: f64,
    p99_ms: f64,
}

/// Measures every client against every broker and prints the report. The brokers' runs are interleaved, so
/// that background load affects them equally.
pub fn run(runs: usize, fencepost: Option<&Path>) -> Result<Summary> {
    let began = Instant::now();
    let scratch = workspace::scratch("bench-txn")?;
    let examples = examples()?;
    let machine = format!("{}; load average {} before the run", machine::describe(&scratch), machine::load());
    let mut all = vec![vec![Vec::new(); CONTENDERS.len()]; Client::ALL.len()];
    for _ in 0..runs {
        for (column, contender) in CONTENDERS.into_iter().enumerate() {
            let data = scratch.join("data");
            let log = scratch.join("broker.log");
            let mut answering = Answering::start(contender, fencepost, &data, &log, &examples)?;
            for (row, client) in Client::ALL.into_iter().enumerate() {
                let figures = measure(client, &examples, answering.address).with_context(|| client.name())?;
                println!(
                    "bench: {}: {}: {:.0} a second",
                    contender.name(),
                    client.name(),
                    figures.per_second
                );
                all[row][column].push(figures);
            }
            answering.broker.end(End::Stop)?;
            std::fs::remove_dir_all(data)?;
        }
    }
    let table: Vec<Vec<Figures>> =
        all.into_iter().map(|row| row.into_iter().map(|runs| middle(&runs)).collect()).collect();
    println!("{}", section(&table, &machine, runs));
    let (met, targets) = (targets_met(&table), Client::ALL.len() * DURABILITIES.len());
    let line = format!("bench: {met} of {targets} targets met; {} s", began.elapsed().as_secs());
    Ok(Summary { line, passed: met, failed: targets - met })
}

/// A broker, optionally behind the replaying proxy.
struct Answering {
    broker: Broker,
    address: SocketAddr,
    _memory: Option<Guarded>,
}

impl Answering {
    fn start(
        contender: Contender,
        fencepost: Option<&Path>,
        data: &Path,
        log: &Path,
        examples: &Path,
    ) -> Result<Self> {
        let mut front = None;
        let settings = match contender {
            Contender::Kafka | Contender::Fsync => Vec::new(),
            Contender::KafkaFsync => vec![KAFKA_FSYNC.to_owned()],
            Contender::PageCache => vec![PAGE_CACHE.to_owned()],
            Contender::Memory => {
                let free = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
                front = Some(free);
                vec![PAGE_CACHE.to_owned(), format!("advertised.listeners=PLAINTEXT://{free}")]
            }
        };
        let program = contender.program();
        let executable = match fencepost {
            Some(path) if program == Program::Fencepost => path.to_owned(),
            _ => program.prepare()?,
        };
        let broker = Broker::start(Setup {
            executable,
            data: data.to_owned(),
            config: None,
            settings,
            log: log.to_owned(),
        })?;
        let Some(front) = front else {
            let address = broker.address();
            return Ok(Self { broker, address, _memory: None });
        };
        let mut command = Command::new(examples.join("from_memory"));
        command.args([front.to_string(), broker.address().to_string()]);
        let mut memory = Guarded(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?);
        let said = memory.0.stdout.take().context("stdout is piped")?;
        BufReader::new(said).read_line(&mut String::new())?;
        Ok(Self { broker, address: front, _memory: Some(memory) })
    }
}

fn middle(runs: &[Figures]) -> Figures {
    let of = |figure: fn(&Figures) -> f64| median(runs.iter().map(figure).collect());
    Figures { per_second: of(|f| f.per_second), median_ms: of(|f| f.median_ms), p99_ms: of(|f| f.p99_ms) }
}

/// The ratio of two columns' rates.
fn ratio(row: &[Figures], column: usize, to: usize) -> f64 {
    row[column].per_second / row[to].per_second
}

/// The number of client and durability combinations that meet their target.
fn targets_met(table: &[Vec<Figures>]) -> usize {
    let all = Client::ALL.iter().zip(table);
    let each = all.flat_map(|pair| DURABILITIES.map(|durability| (pair, durability)));
    each.filter(|((client, row), (_, kafka, ours))| ratio(row, *ours, *kafka) >= client.wanted()).count()
}

/// Builds the programs of `crates/client/examples`, and returns where they are.
fn examples() -> Result<PathBuf> {
    let arguments = ["build", "--quiet", "--release", "--locked", "-p", "fencepost-client", "--examples"];
    ensure!(workspace::cargo().args(arguments).status()?.success(), "building the examples failed");
    Ok(workspace::target_dir().join("release/examples"))
}

fn measure(client: Client, examples: &Path, address: SocketAddr) -> Result<Figures> {
    let address = address.to_string();
    let python = |topic: &str, seconds: u32| -> Result<Command> {
        let mut command = Command::new(interop::interpreter()?);
        command.arg("-B").arg(workspace::root().join("testing/bench/back_to_back.py"));
        command.args([&address, topic, &seconds.to_string()]);
        Ok(command)
    };
    let mut command = match client {
        Client::Java => {
            let mut command = interop::java_command("transactions")?;
            command.args(["--bootstrap", &address, "--seconds", &SECONDS.to_string()]);
            command
        }
        Client::Raw => {
            ensure!(process::succeeds(&mut python("raw", 0)?, STEP_MAX)?, "no topic for the raw client");
            let mut command = Command::new(examples.join("back_to_back"));
            command.args([&address, "raw", &SECONDS.to_string()]);
            command
        }
        Client::Librdkafka => python("librdkafka", SECONDS)?,
        Client::LibrdkafkaReads => {
            let mut command = python("reads", SECONDS)?;
            command.arg("read");
            command
        }
    };
    let said = process::output(&mut command, STEP_MAX)?;
    let figures: Value = serde_json::from_str(&said).with_context(|| said)?;
    let of = |name: &str| figures[name].as_f64().with_context(|| format!("no {name}"));
    Ok(Figures { per_second: of("per_second")?, median_ms: of("median_ms")?, p99_ms: of("p99_ms")? })
}

fn section(table: &[Vec<Figures>], machine: &str, runs: usize) -> String {
    let mut text = String::from("## Back-to-back transactions\n\n");
    text += "Generated by `cargo xtask bench txn`. One producer runs one-record transactions, starting each as soon as the previous one commits.\n";
    let _ = writeln!(
        text,
        "Each cell gives transactions per second, then median / 99th percentile latency in ms. Medians of {runs} runs of {SECONDS} s.\n"
    );
    let _ = writeln!(text, "Machine: {machine}.\n");
    text += "| client |";
    text += &CONTENDERS.iter().map(|contender| format!(" {} |", contender.name())).collect::<String>();
    text += &DURABILITIES.map(|(name, ..)| format!(" times Kafka, `{name}` |")).concat();
    text += " target |\n|---|";
    text += &"---:|".repeat(CONTENDERS.len() + DURABILITIES.len());
    text += "---:|\n";
    for (client, row) in Client::ALL.iter().zip(table) {
        let _ = write!(text, "| {} |", client.name());
        for Figures { per_second, median_ms, p99_ms } in row {
            let _ = write!(text, " {per_second:.0}; {median_ms:.2} / {p99_ms:.2} |");
        }
        text += &DURABILITIES.map(|durability| format!(" {} |", verdict(*client, row, durability))).concat();
        let _ = writeln!(text, " {:.0} |", client.wanted());
    }
    let raw_to_java = table[1][1].per_second / table[0][0].per_second;
    let _ = writeln!(
        text,
        "\nThe raw client on Fencepost reaches {raw_to_java:.1} times the rate of the Java client on Kafka.\n"
    );
    text += NOTES;
    text
}

/// Formats the ratio to Kafka's rate and whether it meets the target. Notes when the client itself is too
/// slow to meet it.
fn verdict(client: Client, row: &[Figures], (_, kafka, ours): (&str, usize, usize)) -> String {
    let (reached, most) = (ratio(row, ours, kafka), ratio(row, ALONE, kafka));
    match (reached >= client.wanted(), most >= client.wanted()) {
        (true, _) => format!("{reached:.1}: met"),
        (false, true) => format!("{reached:.1}: **not met**"),
        (false, false) => format!("{reached:.1}: **not met**; the client alone: {most:.1}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Each client's target is evaluated separately for each durability.
    #[test]
    fn each_client_can_miss() {
        let row = |rates: [f64; 5]| {
            rates.map(|per_second| Figures { per_second, median_ms: 1.0, p99_ms: 2.0 }).to_vec()
        };
        let rows = [
            row([50.0, 1000.0, 50.0, 999.0, 2000.0]),
            row([50.0, 1999.0, 50.0, 2000.0, 2000.0]),
            row([50.0, 500.0, 50.0, 500.0, 2000.0]),
            row([400.0, 500.0, 50.0, 499.0, 2000.0]),
        ];
        let text = section(&rows, "m", 1);
        let table: Vec<&str> =
            text.lines().filter(|line| line.contains("met |") || line.contains("alone:")).collect();
        let verdicts: Vec<Vec<&str>> =
            table.iter().map(|line| line.split(" | ").skip(6).take(2).collect()).collect();
        let wanted = [
            ["20.0: met", "20.0: **not met**"],
            ["40.0: **not met**", "40.0: met"],
            ["10.0: met", "10.0: met"],
            ["1.2: **not met**; the client alone: 5.0", "10.0: **not met**"],
        ];
        assert_eq!(verdicts, wanted);
        assert_eq!(targets_met(&rows), 4);
    }
}
