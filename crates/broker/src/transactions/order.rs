//! Detects requests of older clients that may have been delayed since an earlier transaction (KAFKA-17754).

use fencepost_engine::{ConnectionId, Lock};
use fencepost_transaction::{Arrival, Arrivals, ConnectionNumber, ProducerName, Step};

/// The number of locks that the producers are spread over, so that batches of different producers rarely contend.
const STRIPES: usize = 64;

/// The order in which the requests of producers below transaction version 2 have arrived.
pub(super) struct RequestOrder([Lock<Arrivals>; STRIPES]);

impl Default for RequestOrder {
    fn default() -> Self {
        Self(std::array::from_fn(|_| Lock::default()))
    }
}

impl RequestOrder {
    /// Records a request, and returns whether it came on a connection that its producer has left for a newer one.
    /// `is_current` says whether the producer id and epoch are the coordinator's; if not, the coordinator rejects the request
    /// anyway.
    pub(super) fn is_doubtful(
        &self,
        connection: ConnectionId,
        producer: ProducerName<'_>,
        step: &Step,
        is_current: impl FnOnce() -> bool,
    ) -> bool {
        let number = ConnectionNumber(connection.0);
        let stripe = &self.0[(producer.producer_id.0 as u64 % STRIPES as u64) as usize];
        let arrival = stripe.lock().arrive(producer, number, step);
        match arrival {
            Some(Arrival::InOrder) => false,
            Some(Arrival::Doubtful) => is_current(),
            None => {
                if is_current() {
                    stripe.lock().begin(producer, number, step);
                }
                false
            }
        }
    }
}
