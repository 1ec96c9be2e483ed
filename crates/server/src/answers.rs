//! Writes a connection's responses in request order.
//!
//! Records in files are read only when the socket is writable, piece by piece, into a per-thread buffer.
//! Bytes that the socket does not accept are read again later, so a stalled client pins no memory for them.

use std::cell::RefCell;
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::time::Duration;

use fencepost_broker::{Chunk, Frame, Outcome};
use fencepost_storage::DiskError;
use tokio::sync::{mpsc, oneshot};

use crate::farewell::{LINGER, Stop};
use crate::load::{Load, Lost, Progress};
use crate::meters::{Mark, Timing};
use crate::transport::Writing;

/// Maximum number of slices in one vectored write.
const SLICES_MAX: usize = 64;
/// Maximum bytes read from files at a time. Two such pieces fit in a CPU cache.
const PIECE_BYTES_MAX: usize = 256 * 1024;
/// Minimum piece size in bytes, used for a slow socket.
const PIECE_BYTES_MIN: usize = 16 * 1024;

thread_local! {
    /// The buffer for file reads, allocated on first use.
    static PIECE: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// The outcome of a request, and its timing if there are metrics.
pub(crate) type Answer = (Outcome, Option<Arc<Timing>>);

/// Writes the responses from `queue` until the queue or the connection closes.
pub(crate) async fn write_answers(
    mut writing: Writing,
    mut queue: mpsc::Receiver<oneshot::Receiver<Answer>>,
    load: Arc<Load>,
    mut patience: Patience,
) {
    while let Some(answer) = queue.recv().await {
        let Ok((outcome, timing)) = answer.await else { break };
        timing.iter().for_each(|timing| timing.mark(Mark::Writer));
        match &outcome {
            Outcome::Frame(frame) => {
                if let Err(lost) = write_frame(&mut writing, frame, &mut patience).await {
                    load.tell(&lost);
                    return;
                }
                if frame.is_last() {
                    break;
                }
            }
            Outcome::Nothing => {}
            Outcome::Close => break,
        }
        timing.iter().for_each(|timing| timing.mark(Mark::Written));
        load.written(&outcome);
    }
}

/// Decides when to disconnect a client that does not read its response.
pub(crate) struct Patience {
    idle: Duration,
    stop: Stop,
    load: Arc<Load>,
    progress: Progress,
}

impl Patience {
    /// `idle` is the connection's idle timeout.
    pub(crate) fn new(idle: Duration, stop: Stop, load: Arc<Load>) -> Self {
        Self { idle, stop, load, progress: Progress::begin() }
    }

    /// Resolves with the reason when the client must be disconnected.
    async fn ends(&mut self) -> Lost {
        tokio::select! {
            () = tokio::time::sleep(self.idle) => Lost::Idle,
            () = self.stop.begun_since(LINGER) => Lost::Stopped,
            () = self.progress.is_too_slow(&self.load) => Lost::TooMuch,
        }
    }
}

/// Writes a frame. Fails if the client stops reading for too long.
pub(crate) async fn write_frame(
    writing: &mut Writing,
    frame: &Frame,
    patience: &mut Patience,
) -> Result<(), Lost> {
    patience.progress = Progress::begin();
    let piece_bytes_max = PIECE_BYTES_MAX.min(writing.write_bytes_max());
    let (mut rest, mut piece_bytes) = (Rest::new(frame), piece_bytes_max);
    while !rest.is_empty() || writing.has_unsent() {
        tokio::select! {
            biased;
            writable = writing.socket.writable() => writable?,
            why = patience.ends() => return Err(why),
        }
        if writing.has_unsent() {
            writing.try_flush()?;
            continue;
        }
        match PIECE.with_borrow_mut(|piece| rest.try_write(writing, piece, piece_bytes)) {
            Ok((0, _)) => return Err(io::Error::from(io::ErrorKind::WriteZero).into()),
            Ok((written, offered)) => {
                rest.advance(written);
                patience.progress.made(written);
                let is_fast = written == offered.min(writing.write_bytes_max());
                piece_bytes = if is_fast { piece_bytes * 2 } else { written };
                piece_bytes = piece_bytes.clamp(PIECE_BYTES_MIN, piece_bytes_max);
                if is_fast && !rest.is_empty() {
                    // A fast reader must not monopolize the thread.
                    tokio::task::yield_now().await;
                }
            }
            Err(Lost::Client(error)) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(lost) => return Err(lost),
        }
    }
    Ok(())
}

/// The unwritten part of a frame.
struct Rest<'a> {
    length: [u8; 4],
    /// How many bytes of the length are written.
    length_at: usize,
    chunks: &'a [Chunk],
    /// How many bytes of the first chunk are written.
    at: usize,
}

impl<'a> Rest<'a> {
    fn new(frame: &'a Frame) -> Self {
        let length = (frame.bytes() as u32).to_be_bytes();
        Self { length, length_at: 0, chunks: frame.chunks(), at: 0 }
    }

    fn is_empty(&self) -> bool {
        self.length_at == self.length.len() && self.chunks.is_empty()
    }

    /// Tries one write that includes at most `piece_bytes` from files. Returns the bytes written and the
    /// bytes offered.
    fn try_write(
        &self,
        writing: &mut Writing,
        piece: &mut Vec<u8>,
        piece_bytes: usize,
    ) -> Result<(usize, usize), Lost> {
        let mut slices = [IoSlice::new(&[]); SLICES_MAX];
        let count = self.slices(&mut slices, piece, piece_bytes)?;
        let offered = slices[..count].iter().map(|slice| slice.len()).sum();
        Ok((writing.try_write(&slices[..count])?, offered))
    }

    fn slices<'b>(
        &'b self,
        slices: &mut [IoSlice<'b>; SLICES_MAX],
        piece: &'b mut Vec<u8>,
        piece_bytes: usize,
    ) -> Result<usize, DiskError> {
        slices[0] = IoSlice::new(&self.length[self.length_at..]);
        let (mut count, mut room, mut at) = (1, &mut [][..], self.at);
        let chunks = &self.chunks[..self.chunks.len().min(SLICES_MAX - 1)];
        if chunks.iter().any(|chunk| matches!(chunk, Chunk::File(_))) {
            piece.resize(PIECE_BYTES_MAX, 0);
            room = &mut piece[..piece_bytes];
        }
        for chunk in chunks {
            let (slice, is_whole) = match chunk {
                Chunk::Held(bytes) => (&bytes[at..], true),
                Chunk::File(part) => {
                    let wanted = part.bytes() - at;
                    let (into, behind) = room.split_at_mut(wanted.min(room.len()));
                    room = behind;
                    part.read_exact(at, into)?;
                    (&*into, into.len() == wanted)
                }
            };
            slices[count] = IoSlice::new(slice);
            (count, at) = (count + 1, 0);
            if !is_whole {
                break;
            }
        }
        Ok(count)
    }

    fn advance(&mut self, mut written: usize) {
        let of_length = written.min(self.length.len() - self.length_at);
        self.length_at += of_length;
        written -= of_length;
        while let Some((first, behind)) = self.chunks.split_first() {
            let left = first.bytes() - self.at;
            if written < left {
                self.at += written;
                return;
            }
            (self.chunks, self.at) = (behind, 0);
            written -= left;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, SocketAddr};

    use bytes::Bytes;
    use tokio::io::AsyncReadExt;
    use tokio::net::{TcpListener, TcpStream};
    use tokio::sync::watch;
    use tokio::time::Instant;

    use super::*;
    use crate::clock::Clock;
    use crate::load::{Held, PROGRESS_WITHIN};

    /// A test connection served by [`write_answers`].
    struct Answering {
        client: TcpStream,
        answers: mpsc::Sender<oneshot::Receiver<Answer>>,
        load: Arc<Load>,
        writer: tokio::task::JoinHandle<()>,
        _stop: watch::Sender<bool>,
    }

    impl Answering {
        async fn start(all: &Arc<Held>) -> Self {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
            let address: SocketAddr = listener.local_addr().unwrap();
            let (client, accepted) = tokio::join!(TcpStream::connect(address), listener.accept());
            let (_, writing) = crate::transport::split(accepted.unwrap().0);
            let (answers, queue) = mpsc::channel(4);
            let (stop, told) = watch::channel(false);
            let load = Arc::new(Load::new(all, address));
            let patience = Patience::new(Duration::from_secs(600), Stop::new(told), Arc::clone(&load));
            let writer = tokio::spawn(write_answers(writing, queue, Arc::clone(&load), patience));
            Self { client: client.unwrap(), answers, load, writer, _stop: stop }
        }

        async fn answer(&self, frame: Frame) {
            let (sender, receiver) = oneshot::channel();
            let outcome = Outcome::Frame(frame);
            self.load.answered(false, &outcome);
            assert!(sender.send((outcome, None)).is_ok());
            self.answers.send(receiver).await.unwrap();
        }
    }

    fn run<T>(future: impl Future<Output = T>) -> T {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
    }

    fn held(bytes: usize) -> Frame {
        Frame::from(Bytes::from(vec![7; bytes]))
    }

    /// Above the shared memory limit, a stalled connection that holds much memory is closed. Connections that
    /// hold little or keep reading stay open.
    #[test]
    fn a_client_that_does_not_read_is_closed_first() {
        // More than the socket buffers hold.
        const MUCH: usize = 40 << 20;
        run(async {
            let all = Held::new(MUCH, None, Clock::start());
            let little = Answering::start(&all).await;
            little.answer(held(1_000)).await;
            let unread = Answering::start(&all).await;
            unread.answer(held(MUCH)).await;
            let mut reading = Answering::start(&all).await;
            reading.answer(held(MUCH)).await;
            let mut taken = vec![0; MUCH / 40];
            let begun = Instant::now();
            for _ in 0..40 {
                reading.client.read_exact(&mut taken).await.unwrap();
                tokio::time::sleep(PROGRESS_WITHIN / 20).await;
            }
            unread.writer.await.unwrap();
            assert!(begun.elapsed() > PROGRESS_WITHIN, "closed before its grace period ended");
            reading.client.read_exact(&mut [0; 4]).await.unwrap();
            assert!(!reading.writer.is_finished() && !little.writer.is_finished());
            drop((unread.load, reading, little));
        });
    }
}
