//! Grows a socket's receive buffer while it limits a distant sender, within one budget for all connections.
//!
//! A sender gets one window through in each round trip. The system's own tuning knows no budget: each connection that was fast and
//! is no longer read could keep megabytes in the kernel.

mod system;

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::Context;
use std::time::Duration;

use socket2::SockRef;
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep};

/// What all buffers together may have beyond their first size.
const GROWN_BYTES_MAX: usize = 64 << 20;
/// A buffer grows only if this many such steps would still fit, so that the first connections leave room for later ones.
const STEPS_LEFT_MIN: usize = 8;
/// A window that is used up within this many round trips is doubled.
const ROUND_TRIPS_MAX: u32 = 4;
/// Linux doubles a requested size, for its own bookkeeping.
const BYTES_PER_WINDOW_BYTE: usize = 2;
/// A buffer whose window has not been used up for this long can be taken back.
const UNUSED_AFTER: Duration = Duration::from_secs(10);

/// What the receive buffers of all connections share.
pub(crate) struct ReceiveBudget {
    first_window_bytes: usize,
    free_bytes: AtomicUsize,
}

impl ReceiveBudget {
    pub(crate) fn new(first_window_bytes: usize) -> Arc<Self> {
        Arc::new(Self { first_window_bytes, free_bytes: AtomicUsize::new(GROWN_BYTES_MAX) })
    }

    /// What all buffers together have beyond their first size.
    pub(crate) fn grown_bytes(&self) -> usize {
        GROWN_BYTES_MAX - self.free_bytes.load(Relaxed)
    }

    fn take(&self, bytes: usize) -> bool {
        let reduced = |free: usize| (bytes <= free / STEPS_LEFT_MIN).then(|| free - bytes);
        self.free_bytes.try_update(Relaxed, Relaxed, reduced).is_ok()
    }

    fn is_scarce(&self) -> bool {
        self.free_bytes.load(Relaxed) < GROWN_BYTES_MAX / 2
    }
}

/// The buffer of one connection. Dropping it returns its part of the budget.
pub(crate) struct ReceiveBuffer {
    budget: Arc<ReceiveBudget>,
    window_bytes: usize,
    /// When the window was last used up.
    used_up_at: Instant,
    /// The bytes read since then.
    read_bytes: usize,
    round_trip: Option<Duration>,
    /// Set while the buffer is above its first size.
    review: Option<Pin<Box<Sleep>>>,
}

impl ReceiveBuffer {
    /// Gives `socket` the first size. Its listener must have none, because that would limit the window for good.
    pub(crate) fn new(budget: &Arc<ReceiveBudget>, socket: &TcpStream) -> Self {
        // This fails only for a connection that has ended.
        let _ = SockRef::from(socket).set_recv_buffer_size(budget.first_window_bytes);
        Self {
            budget: Arc::clone(budget),
            window_bytes: budget.first_window_bytes,
            used_up_at: Instant::now(),
            read_bytes: 0,
            round_trip: None,
            review: None,
        }
    }

    pub(super) fn note_read(&mut self, socket: &TcpStream, bytes: usize) {
        self.read_bytes += bytes;
        if self.read_bytes < self.window_bytes {
            return;
        }
        self.read_bytes = 0;
        let begun = std::mem::replace(&mut self.used_up_at, Instant::now());
        let round_trip = *self.round_trip.get_or_insert_with(|| system::round_trip(socket));
        let is_limiting = self.used_up_at - begun <= round_trip * ROUND_TRIPS_MAX;
        if is_limiting && self.budget.take(self.window_bytes * BYTES_PER_WINDOW_BYTE) {
            self.window_bytes *= 2;
            system::grow(socket, self.window_bytes, self.window_bytes * BYTES_PER_WINDOW_BYTE);
            self.review.get_or_insert_with(|| Box::pin(sleep(UNUSED_AFTER)));
        }
    }

    /// Takes an unused buffer back if others may need the room. The socket must be empty, or its memory would not be free.
    /// Without that need the buffer stays, because the sender may lose packets of a window that it was already promised.
    pub(super) fn note_empty(&mut self, socket: &TcpStream, cx: &mut Context<'_>) {
        while let Some(review) = &mut self.review
            && review.as_mut().poll(cx).is_ready()
        {
            if self.used_up_at.elapsed() >= UNUSED_AFTER && self.budget.is_scarce() {
                *self = Self::new(&self.budget, socket);
            } else {
                review.set(sleep(UNUSED_AFTER));
            }
        }
    }
}

impl Drop for ReceiveBuffer {
    fn drop(&mut self) {
        let grown_bytes = (self.window_bytes - self.budget.first_window_bytes) * BYTES_PER_WINDOW_BYTE;
        self.budget.free_bytes.fetch_add(grown_bytes, Relaxed);
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::future::poll_fn;
    use std::task::Poll;

    use tokio::net::TcpListener;

    use super::*;

    const FIRST: usize = 102_400;
    const FAR: Duration = Duration::from_secs(60);

    fn run(test: impl Future<Output = ()>) {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(test);
    }

    /// A connection that has read ten windows, and the listener that holds its other end.
    async fn busy(
        budget: &Arc<ReceiveBudget>,
        round_trip: Duration,
    ) -> (ReceiveBuffer, TcpStream, TcpListener) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut buffer = ReceiveBuffer::new(budget, &socket);
        buffer.round_trip = Some(round_trip);
        for _ in 0..10 {
            buffer.used_up_at -= Duration::from_millis(1);
            buffer.note_read(&socket, buffer.window_bytes);
        }
        (buffer, socket, listener)
    }

    fn kernel_bytes(socket: &TcpStream) -> usize {
        SockRef::from(socket).recv_buffer_size().unwrap()
    }

    #[test]
    fn only_a_buffer_that_limits_its_sender_grows() {
        run(async {
            let budget = ReceiveBudget::new(FIRST);
            assert_eq!(kernel_bytes(&busy(&budget, Duration::from_micros(10)).await.1), 2 * FIRST);
            assert!(kernel_bytes(&busy(&budget, FAR).await.1) >= 4 * FIRST);
        });
    }

    #[test]
    fn all_buffers_stay_within_the_budget() {
        run(async {
            let budget = ReceiveBudget::new(FIRST);
            let mut all = Vec::new();
            for _ in 0..100 {
                all.push(busy(&budget, FAR).await);
            }
            let grown: usize = all.iter().map(|(_, socket, _)| kernel_bytes(socket) - 2 * FIRST).sum();
            assert!(grown <= GROWN_BYTES_MAX, "{grown}");
            assert!(all[20].0.window_bytes > FIRST && all[99].0.window_bytes == FIRST);
            assert!(budget.grown_bytes() >= grown.max(1), "the metric must not understate the memory");
            drop(all);
            assert_eq!(budget.grown_bytes(), 0);
        });
    }

    #[test]
    fn an_unused_buffer_is_taken_back_when_room_is_scarce() {
        run(async {
            for (is_unused, is_scarce) in [(true, true), (true, false), (false, true)] {
                let budget = ReceiveBudget::new(FIRST);
                let (mut buffer, socket, _listener) = busy(&budget, FAR).await;
                let others_bytes = if is_scarce { GROWN_BYTES_MAX / 2 } else { 0 };
                budget.free_bytes.fetch_sub(others_bytes, Relaxed);
                buffer.used_up_at =
                    if is_unused { Instant::now() - UNUSED_AFTER } else { Instant::now() + FAR };
                buffer.review.insert(Box::pin(sleep(Duration::ZERO))).await;
                poll_fn(|cx| {
                    buffer.note_empty(&socket, cx);
                    Poll::Ready(())
                })
                .await;
                let is_returned = budget.free_bytes.load(Relaxed) + others_bytes == GROWN_BYTES_MAX;
                assert_eq!([kernel_bytes(&socket) == 2 * FIRST, is_returned], [is_unused && is_scarce; 2]);
            }
        });
    }
}
