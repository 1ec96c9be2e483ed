//! Returns each packet of a tun device to that device after a delay. `delay.py` compiles and runs this program.
//!
//! Standard output is the device. Each line of standard input sets the delay in microseconds, and the end of
//! that input ends the program.

use std::error::Error;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::time::{Duration, Instant};
use std::{process, thread};

/// This holds the largest IP packet with the device's own header.
const PACKET_BYTES_MAX: usize = 1 << 17;
/// TCP's windows keep the queue far shorter. Beyond this bound, packets wait in the device.
const PACKETS_MAX: usize = 1 << 14;

static DELAY_US: AtomicU64 = AtomicU64::new(0);

type Outcome = Result<(), Box<dyn Error>>;

struct Packet {
    due: Instant,
    bytes: Vec<u8>,
}

fn main() -> Outcome {
    // By default the kernel may end a sleep 50 µs late. The threads inherit this setting.
    fs::write("/proc/self/timerslack_ns", "1")?;
    let input = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let output = input.try_clone()?;
    let (sender, receiver) = mpsc::sync_channel(PACKETS_MAX);
    thread::spawn(move || exit_on_error(take(input, &sender)));
    thread::spawn(move || exit_on_error(give_back(output, receiver)));
    for line in io::stdin().lines() {
        DELAY_US.store(line?.parse()?, Ordering::Relaxed);
    }
    Ok(())
}

fn take(mut device: File, queue: &SyncSender<Packet>) -> Outcome {
    let mut buffer = vec![0; PACKET_BYTES_MAX];
    loop {
        let size = device.read(&mut buffer)?;
        let due = Instant::now() + Duration::from_micros(DELAY_US.load(Ordering::Relaxed));
        queue.send(Packet { due, bytes: buffer[..size].to_vec() })?;
    }
}

fn give_back(mut device: File, queue: Receiver<Packet>) -> Outcome {
    for packet in queue {
        thread::sleep(packet.due.saturating_duration_since(Instant::now()));
        device.write_all(&packet.bytes)?;
    }
    Ok(())
}

fn exit_on_error(outcome: Outcome) {
    if let Err(error) = outcome {
        eprintln!("delay: {error}");
        process::exit(1);
    }
}
