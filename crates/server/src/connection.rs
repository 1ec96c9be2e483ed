//! One client connection: reads request frames and writes the responses in request order.
//!
//! A connection's memory is bounded, whatever the client sends and however slowly it reads. In-flight
//! requests and unsent responses are limited, only one Fetch runs at a time ([`crate::load`]), and the read
//! buffer grows only with the bytes received.
//!
//! A connection is not read while it has heavy work pending ([`crate::workers`]), or is muted ([`crate::rest`]).
//!
//! At shutdown no further requests are read, and those already accepted are answered ([`crate::farewell`]).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use fencepost_broker::{Broker, Connection, Respond};
use fencepost_types::Now;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::answers::{Answer, Patience, write_answers};
use crate::clock::Clock;
use crate::farewell::{LINGER, STOPPED, Stop, say_farewell};
use crate::harness::Hooks;
use crate::load::{Arriving, Held, Load, Lost, Progress, is_fetch};
use crate::meters::{Mark, Meters, Timing};
use crate::rest::{rest, was_muted_within};
use crate::transport::{Reading, Writing};

/// Maximum number of in-flight requests per connection.
const IN_FLIGHT_MAX: usize = 32;
/// A frame's buffer grows by at most this much before its bytes have arrived.
const READ_AHEAD_BYTES: usize = 64 * 1024;

/// Close reason: a request arrives too slowly, or waits too long for the client to read earlier responses.
const TOO_SLOW: &str = "its request takes too long";
/// Close reason: `connections.max.idle.ms` has passed.
const IDLE: &str = "it was idle";
/// Close reason: the writer task has ended.
const CUT_OFF: &str = "the response writer closed it";

/// State shared by all connections.
#[derive(Clone)]
pub(crate) struct Service {
    pub(crate) broker: Arc<Broker>,
    pub(crate) clock: Clock,
    pub(crate) hooks: Option<Arc<dyn Hooks>>,
    pub(crate) meters: Option<Arc<Meters>>,
    pub(crate) request_bytes_max: usize,
    pub(crate) idle: Duration,
    /// The memory held by all connections.
    pub(crate) held: Arc<Held>,
    pub(crate) stop: Stop,
}

impl Service {
    /// Begins to time a request that has just been read.
    pub(crate) fn timing(&self, connection: &Connection, frame: &[u8]) -> Option<Arc<Timing>> {
        self.meters.as_ref()?.request(connection, frame)
    }

    /// Gives a request to the broker.
    pub(crate) fn handle(
        &self,
        now: Now,
        connection: &Arc<Connection>,
        frame: Bytes,
        mut respond: Respond,
        timing: Option<Arc<Timing>>,
    ) {
        if let Some(hooks) = &self.hooks {
            respond = hooks.respond(&frame, respond);
        }
        self.broker.handle_probed(now, connection, frame, respond, timing.map(|timing| timing as _));
    }
}

/// Serves a client that has logged in, until its connection ends. `last_request` gets the monotonic time of each request.
pub(crate) async fn serve(
    service: &Service,
    connection: &Arc<Connection>,
    (reading, writing): (Reading, Writing),
    last_request: &AtomicU64,
) {
    let (answers, queue) = mpsc::channel(IN_FLIGHT_MAX);
    let load = Arc::new(Load::new(&service.held, connection.peer));
    let patience = Patience::new(service.idle, service.stop.clone(), Arc::clone(&load));
    let writer = Writer(tokio::spawn(write_answers(writing, queue, Arc::clone(&load), patience)));
    let why = read_requests(service, connection, reading, answers, load, writer, last_request).await;
    tracing::debug!(peer = %connection.peer, reason = why, "connection closed");
}

/// The writer task. It is aborted when the connection ends.
struct Writer(JoinHandle<()>);

impl Drop for Writer {
    fn drop(&mut self) {
        self.0.abort();
    }
}

async fn read_requests(
    service: &Service,
    connection: &Arc<Connection>,
    mut reading: Reading,
    answers: mpsc::Sender<oneshot::Receiver<Answer>>,
    load: Arc<Load>,
    mut writer: Writer,
    last_request: &AtomicU64,
) -> &'static str {
    let (mut buffer, mut stop) = (BytesMut::new(), service.stop.clone());
    let mut arriving = Arriving::new(&load);
    let why = loop {
        let frame = tokio::select! {
            biased;
            () = stop.begun() => break STOPPED,
            _ = &mut writer.0 => return CUT_OFF,
            frame = next_frame(service, connection, &mut reading, &mut buffer, &mut arriving) => frame,
        };
        let frame = match frame {
            Ok(Some(frame)) => frame,
            Ok(None) => break "the client closed it",
            Err(TOO_SLOW) => {
                load.tell(&Lost::TooMuch);
                return TOO_SLOW;
            }
            Err(IDLE) => return IDLE,
            Err(why) => break why,
        };
        let ((sender, receiver), timing) = (oneshot::channel(), service.timing(connection, &frame));
        let room = async {
            load.is_light_enough(&frame).await;
            answers.send(receiver).await.map_err(|_| CUT_OFF)
        };
        // An earlier request may have ended with a throttle meanwhile.
        let rested = rest(connection, &service.clock, &mut reading, &mut buffer, true);
        let handed_in = wait_for_room(room, rested, service.idle, &load, &arriving);
        tokio::select! {
            biased;
            () = stop.begun() => break STOPPED,
            _ = &mut writer.0 => return CUT_OFF,
            handed_in = handed_in => if let Err(why) = handed_in { return why },
        }
        let (load, was_fetch) = (Arc::clone(&load), is_fetch(&frame));
        load.taken_in(was_fetch);
        let (frame, probe) = (arriving.hand_over(frame), timing.clone());
        let respond = Box::new(move |outcome| {
            load.answered(was_fetch, &outcome);
            timing.iter().for_each(|timing| timing.mark(Mark::Outcome));
            // The connection may have closed before the response is ready.
            let _ = sender.send((outcome, timing));
        });
        let (_steady, now) = (service.clock.steady(), service.clock.now());
        last_request.store(now.mono.0, Ordering::Relaxed);
        service.handle(now, connection, frame, respond, probe);
    };
    // A client that has only half-closed still gets the responses to its earlier requests.
    drop(answers);
    if why == STOPPED {
        say_farewell(&mut reading.socket, &mut writer.0).await;
    } else {
        let _ = timeout(LINGER, &mut writer.0).await;
    }
    why
}

/// Reads a frame once the broker is ready for it.
async fn next_frame(
    service: &Service,
    connection: &Connection,
    reading: &mut Reading,
    buffer: &mut BytesMut,
    arriving: &mut Arriving,
) -> Result<Option<Bytes>, &'static str> {
    rest(connection, &service.clock, reading, buffer, false).await?;
    let bytes_max = service.broker.login_frame_bytes_max(connection).unwrap_or(service.request_bytes_max);
    loop {
        match timeout(service.idle, read_frame(reading, buffer, bytes_max, arriving)).await {
            Ok(frame) => return frame,
            Err(_) if was_muted_within(connection, &service.clock, service.idle) => {}
            Err(_) => return Err(IDLE),
        }
    }
}

/// Waits for `room` to pass a request to the broker, and then for `rested`. The connection is not read meanwhile, so the wait for
/// room ends after `idle`. For a large request under memory pressure, both end sooner.
async fn wait_for_room(
    room: impl Future<Output = Result<(), &'static str>>,
    rested: impl Future<Output = Result<(), &'static str>>,
    idle: Duration,
    load: &Load,
    arriving: &Arriving,
) -> Result<(), &'static str> {
    let waiting = Progress::begin();
    let ready = async {
        timeout(idle, room).await.unwrap_or(Err(TOO_SLOW))?;
        rested.await
    };
    tokio::select! {
        biased;
        ready = ready => ready,
        () = arriving.is_too_slow(&waiting), if arriving.is_large() => {
            load.tell(&Lost::TooMuch);
            Err(TOO_SLOW)
        }
    }
}

/// The next frame without its length; `None` at the end of the stream. Memory grows with the bytes that arrive, not
/// with the size that is announced (wire-apis §2, `wire-frame-announced-not-sent`).
async fn read_frame(
    reading: &mut (impl AsyncRead + Unpin),
    buffer: &mut BytesMut,
    bytes_max: usize,
    arriving: &mut Arriving,
) -> Result<Option<Bytes>, &'static str> {
    let mut progress = Progress::begin();
    loop {
        let mut wanted = 4;
        if let Some(size) = buffer.first_chunk::<4>() {
            let size = i32::from_be_bytes(*size);
            let size = usize::try_from(size).ok().filter(|size| (1..=bytes_max).contains(size));
            let Some(size) = size else { return Err("a frame announced an impossible size") };
            if buffer.len() >= 4 + size {
                buffer.advance(4);
                let frame = buffer.split_to(size).freeze();
                if size > READ_AHEAD_BYTES {
                    // Use a new buffer, so that the large allocation is freed with the frame.
                    *buffer = BytesMut::from(&buffer[..]);
                }
                return Ok(Some(frame));
            }
            wanted = 4 + size;
            if size > READ_AHEAD_BYTES {
                arriving.reserve(size, &mut progress).await;
            }
        }
        let missing = wanted - buffer.len();
        if buffer.capacity() - buffer.len() < missing.min(READ_AHEAD_BYTES) {
            if !arriving.may_grow(&mut progress).await {
                return Err(TOO_SLOW);
            }
            // Doubling keeps the copying linear; the announced size is only an upper bound.
            buffer.reserve(missing.min(READ_AHEAD_BYTES.max(buffer.len())));
        } else if buffer.capacity() == buffer.len() {
            buffer.reserve(READ_AHEAD_BYTES);
        }
        arriving.takes(buffer.capacity());
        let read = if arriving.is_large() {
            tokio::select! {
                biased;
                read = reading.read_buf(buffer) => read,
                () = arriving.is_too_slow(&progress) => return Err(TOO_SLOW),
            }
        } else {
            reading.read_buf(buffer).await
        };
        match read {
            Ok(0) => return Ok(None),
            Ok(bytes) => progress.made(bytes),
            Err(_) => return Err("reading failed"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;

    /// A reader that returns `step` bytes at a time.
    struct Slowly<'a> {
        bytes: &'a [u8],
        step: usize,
    }

    impl AsyncRead for Slowly<'_> {
        fn poll_read(
            mut self: std::pin::Pin<&mut Self>,
            _: &mut std::task::Context<'_>,
            buffer: &mut tokio::io::ReadBuf<'_>,
        ) -> std::task::Poll<std::io::Result<()>> {
            let count = self.step.min(self.bytes.len()).min(buffer.remaining());
            let (now, rest) = self.bytes.split_at(count);
            buffer.put_slice(now);
            self.bytes = rest;
            std::task::Poll::Ready(Ok(()))
        }
    }

    fn run<T>(future: impl Future<Output = T>) -> T {
        tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(future)
    }

    fn arriving() -> Arriving {
        let all = Held::new(usize::MAX, None, Clock::start());
        Arriving::new(&Arc::new(Load::new(&all, SocketAddr::from(([127, 0, 0, 1], 1)))))
    }

    fn frame(size: usize, byte: u8) -> Vec<u8> {
        [&(size as u32).to_be_bytes()[..], &vec![byte; size]].concat()
    }

    /// However the stream is split, the frames are returned whole and in order, followed by the end of the
    /// stream.
    #[test]
    fn frames_come_out_whole() {
        let sizes =
            [1, 3, 4, 5, 1_000, READ_AHEAD_BYTES - 4, READ_AHEAD_BYTES, READ_AHEAD_BYTES + 1, 300_000, 2];
        let bytes: Vec<u8> = sizes.iter().flat_map(|size| frame(*size, *size as u8)).collect();
        for step in [1, 2, 3, 7, 1_000, 70_000, usize::MAX] {
            run(async {
                let (mut reading, mut buffer) = (Slowly { bytes: &bytes, step }, BytesMut::new());
                for size in sizes {
                    let frame = read_frame(&mut reading, &mut buffer, 1 << 20, &mut arriving())
                        .await
                        .unwrap()
                        .unwrap();
                    assert_eq!((frame.len(), frame[size - 1]), (size, size as u8));
                }
                assert_eq!(read_frame(&mut reading, &mut buffer, 1 << 20, &mut arriving()).await, Ok(None));
            });
        }
    }

    /// Sizes that no frame can have are refused as soon as they are announced.
    /// Covers: manners/frame-size
    #[test]
    fn impossible_sizes_are_refused() {
        for size in [0, -1, i32::MIN, 101, i32::MAX] {
            let bytes = size.to_be_bytes();
            let read = run(async {
                let mut slowly = Slowly { bytes: &bytes, step: 4 };
                read_frame(&mut slowly, &mut BytesMut::new(), 100, &mut arriving()).await
            });
            assert!(read.is_err(), "{size}");
        }
    }

    /// E1: an announced size allocates nothing, and a large frame's buffer is freed with the frame.
    #[test]
    fn room_grows_with_the_bytes() {
        run(async {
            let mut buffer = BytesMut::new();
            let announced = 100_000_000_u32.to_be_bytes();
            let mut torn = Slowly { bytes: &announced, step: 4 };
            assert_eq!(read_frame(&mut torn, &mut buffer, usize::MAX, &mut arriving()).await, Ok(None));
            assert!(buffer.capacity() <= 2 * READ_AHEAD_BYTES, "{}", buffer.capacity());

            let mut buffer = BytesMut::new();
            let bytes = [frame(10_000_000, 1), frame(10, 2)].concat();
            let mut reading = Slowly { bytes: &bytes, step: usize::MAX };
            for size in [10_000_000, 10] {
                let frame = read_frame(&mut reading, &mut buffer, usize::MAX, &mut arriving())
                    .await
                    .unwrap()
                    .unwrap();
                assert_eq!(frame.len(), size);
                drop(frame);
                assert!(buffer.capacity() <= 2 * READ_AHEAD_BYTES, "{}", buffer.capacity());
            }
        });
    }

    /// A sender that stops in the middle.
    struct Stops<'a>(Slowly<'a>);

    impl AsyncRead for Stops<'_> {
        fn poll_read(
            mut self: std::pin::Pin<&mut Self>,
            cx: &mut std::task::Context<'_>,
            buffer: &mut tokio::io::ReadBuf<'_>,
        ) -> std::task::Poll<std::io::Result<()>> {
            if self.0.bytes.is_empty() {
                return std::task::Poll::Pending;
            }
            std::pin::Pin::new(&mut self.0).poll_read(cx, buffer)
        }
    }

    /// A partly received large request counts toward the shared memory limit. Above the limit its sender must
    /// keep sending. A small request, or a large one below the limit, may arrive slowly.
    #[test]
    fn half_a_large_request_does_not_stay() {
        const LARGE: usize = 1_000_000;
        const PATIENCE: Duration = Duration::from_secs(2);
        let bytes = frame(2 * LARGE, 1);
        let read = |sent: usize, all_max: usize| {
            tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
                let all = Held::new(all_max, None, Clock::start());
                let load = Arc::new(Load::new(&all, SocketAddr::from(([127, 0, 0, 1], 1))));
                let mut arriving = Arriving::new(&load);
                let mut stops = Stops(Slowly { bytes: &bytes[..sent], step: 10_000 });
                let mut buffer = BytesMut::new();
                let read = read_frame(&mut stops, &mut buffer, usize::MAX, &mut arriving);
                let ended = timeout(PATIENCE, read).await;
                let held = all.bytes();
                drop(arriving);
                assert_eq!(all.bytes(), 0);
                (ended.ok(), held)
            })
        };
        let (ended, held) = read(LARGE, LARGE / 2);
        assert_eq!(ended, Some(Err(TOO_SLOW)));
        assert!((LARGE..4 * LARGE).contains(&held), "{held}");
        assert_eq!(read(LARGE, 4 * LARGE).0, None);
        assert_eq!(read(10_000, 0), (None, 0));
    }

    /// Requests count until the broker drops them. Beyond the budget one more very large request is read, the next one waits for
    /// it, and requests of ordinary size are read all the while.
    #[test]
    fn requests_in_progress_hold_back_very_large_ones() {
        const LARGE: usize = 8_000_000;
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            let all = Held::new(LARGE * 5 / 4, None, Clock::start());
            let receive = async |size: usize| {
                let load = Arc::new(Load::new(&all, SocketAddr::from(([127, 0, 0, 1], 1))));
                let (mut arriving, bytes) = (Arriving::new(&load), frame(size, 1));
                let read = read_frame(&mut &bytes[..], &mut BytesMut::new(), usize::MAX, &mut arriving).await;
                arriving.hand_over(read.unwrap().unwrap())
            };
            let (first, second) = (receive(LARGE).await.slice(..1), receive(LARGE).await);
            assert!(all.bytes() >= 2 * LARGE, "{}", all.bytes());
            let mut third = std::pin::pin!(receive(LARGE));
            assert!(timeout(Duration::from_millis(10), &mut third).await.is_err());
            assert_eq!(receive(1_100_000).await.len(), 1_100_000);
            drop(second);
            assert_eq!(third.await.len(), LARGE);
            drop(first);
            assert_eq!(all.bytes(), 0);
        });
    }

    /// Far above the budget, requests that queue for the right to grow are closed together, not one after the other.
    #[test]
    fn a_queue_of_very_large_requests_is_evicted() {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            let (all, bytes) = (Held::new(1_000_000, None, Clock::start()), frame(8_000_000, 1));
            let receive = async || {
                let load = Arc::new(Load::new(&all, SocketAddr::from(([127, 0, 0, 1], 1))));
                let mut arriving = Arriving::new(&load);
                let read = read_frame(&mut &bytes[..], &mut BytesMut::new(), usize::MAX, &mut arriving).await;
                read.map(|frame| arriving.hand_over(frame.unwrap()))
            };
            let _in_progress = receive().await.unwrap();
            let queued = timeout(Duration::from_secs(5), async { tokio::join!(receive(), receive()) }).await;
            assert_eq!(queued, Ok((Err(TOO_SLOW), Err(TOO_SLOW))));
        });
    }
}
