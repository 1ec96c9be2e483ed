//! The standard input of `produce`, in blocks of whole lines.

use std::io::{self, BufRead, BufReader, Read};

use fencepost_input::text::TextReader;
use tokio::sync::mpsc;

/// The longest line of input.
pub(super) const LINE_BYTES_MAX: usize = 64 << 20;
/// The input is read in blocks of this size, extended to the end of a line.
const BLOCK_BYTES: usize = 64 << 10;
/// The most blocks that are read ahead.
const BLOCKS_MAX: usize = 16;

/// Blocks of whole lines, read by a thread of their own. As for Kafka's console producer, CRLF and CR end a line too.
pub(super) fn read_stdin(is_raw: bool) -> mpsc::Receiver<io::Result<Vec<u8>>> {
    let (sender, blocks) = mpsc::channel(BLOCKS_MAX);
    std::thread::spawn(move || {
        let source: Box<dyn Read> =
            if is_raw { Box::new(io::stdin()) } else { Box::new(TextReader::new(io::stdin())) };
        let mut input = BufReader::with_capacity(BLOCK_BYTES, source);
        while read_block(&mut input).transpose().is_some_and(|block| sender.blocking_send(block).is_ok()) {}
    });
    blocks
}

/// Waits for one line, and adds the whole lines that have arrived with it.
fn read_block(input: &mut BufReader<impl Read>) -> io::Result<Option<Vec<u8>>> {
    let mut block = Vec::new();
    if input.by_ref().take(LINE_BYTES_MAX as u64 + 1).read_until(b'\n', &mut block)? > LINE_BYTES_MAX {
        return Err(io::Error::other(format!("a line is longer than {LINE_BYTES_MAX} bytes")));
    }
    let whole = input.buffer().iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
    block.extend_from_slice(&input.buffer()[..whole]);
    input.consume(whole);
    Ok((!block.is_empty()).then_some(block))
}
