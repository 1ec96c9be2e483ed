//! The client side of the protocol: checked decoding of responses, and a blocking client on a socket.

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::time::Duration;

use bytes::Bytes;
use fencepost_protocol::messages::{CreateTopicsRequest, ProduceRequest};
use fencepost_protocol::{Message, Request, ResponseHeader, encode_request};
use fencepost_types::wire::Reader;

use crate::requests;

/// The longest that a test waits for a real server.
pub const PATIENCE: Duration = Duration::from_secs(30);

/// Decodes a response frame (without its length). Panics if it is malformed, has another correlation id or trailing bytes.
pub fn decode_response<R: Request>(version: i16, correlation_id: i32, frame: Bytes) -> R::Response {
    let label = || format!("response to {} v{version} #{correlation_id}", R::API_KEY.name());
    let mut reader = Reader::new(frame);
    let header = ResponseHeader::decode(&mut reader, R::API_KEY, version);
    let header = header.unwrap_or_else(|error| panic!("{}: header: {error}", label()));
    assert_eq!(header.correlation_id, correlation_id, "{}: out of order", label());
    let response = R::Response::decode(&mut reader, version);
    let response = response.unwrap_or_else(|error| panic!("{}: {error}", label()));
    assert_eq!(reader.remaining(), 0, "{}: trailing bytes", label());
    response
}

/// A client on a socket. Unlike `fencepost-client`, it can pipeline requests, send garbage and leave responses unread.
pub struct SocketClient {
    /// The socket, for tests that misuse it.
    pub stream: TcpStream,
    next_correlation_id: i32,
}

impl SocketClient {
    /// Connects.
    pub fn connect(address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.set_write_timeout(Some(PATIENCE)).unwrap();
        stream.set_nodelay(true).unwrap();
        Self { stream, next_correlation_id: 1 }
    }

    /// The bytes of a request with its length, and its correlation id.
    pub fn encode<R: Request>(&mut self, version: i16, request: &R) -> (Vec<u8>, i32) {
        let correlation_id = self.next_correlation_id;
        self.next_correlation_id += 1;
        let frame = encode_request(correlation_id, Some("test"), version, request).into_bytes();
        ([&(frame.len() as u32).to_be_bytes()[..], &frame].concat(), correlation_id)
    }

    /// Sends a request and returns its correlation id.
    pub fn send<R: Request>(&mut self, version: i16, request: &R) -> i32 {
        let (bytes, correlation_id) = self.encode(version, request);
        self.stream.write_all(&bytes).unwrap();
        correlation_id
    }

    /// Sends raw bytes. Tolerates a connection that the server has closed.
    pub fn send_bytes(&mut self, bytes: &[u8]) {
        let _ = self.stream.write_all(bytes);
    }

    /// The next frame without its length; `None` when the server has closed.
    pub fn read_frame(&mut self) -> Option<Bytes> {
        let mut length = [0; 4];
        match self.stream.read_exact(&mut length) {
            Ok(()) => {}
            Err(error) if matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => {
                return None;
            }
            Err(error) => panic!("no response: {error}"),
        }
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        self.stream.read_exact(&mut frame).unwrap();
        Some(frame.into())
    }

    /// Reads the next response, which must have this correlation id.
    pub fn receive<R: Request>(&mut self, version: i16, correlation_id: i32) -> R::Response {
        decode_response::<R>(version, correlation_id, self.read_frame().expect("the connection is open"))
    }

    /// Sends a request and waits for the response.
    pub fn call<R: Request>(&mut self, version: i16, request: &R) -> R::Response {
        let correlation_id = self.send(version, request);
        self.receive::<R>(version, correlation_id)
    }

    /// Shuts down the sending direction. Tolerates a connection that the server has closed.
    pub fn half_close(&self) {
        let _ = self.stream.shutdown(Shutdown::Write);
    }

    /// Whether a read would return at once.
    pub fn has_answer(&self) -> bool {
        self.stream.set_nonblocking(true).unwrap();
        let peeked = self.stream.peek(&mut [0]);
        self.stream.set_nonblocking(false).unwrap();
        peeked.is_ok()
    }

    /// Waits for the next frame, and returns whether the server closed the connection instead.
    pub fn is_closed(&mut self) -> bool {
        self.read_frame().is_none()
    }

    /// Produces one batch with `acks=all` and returns the error code.
    pub fn write(&mut self, topic: &str, index: i32, records: Bytes) -> i16 {
        let request = requests::produce(None, -1, vec![(topic, index, records)]);
        let request = ProduceRequest { timeout_ms: 10_000, ..request };
        self.call(9, &request).responses[0].partition_responses[0].error_code
    }

    /// Creates a topic and returns the error code.
    pub fn create_topic(&mut self, name: &str, partitions: i32) -> i16 {
        let request = requests::create_topic(name, partitions);
        let request = CreateTopicsRequest { timeout_ms: 60_000, ..request };
        self.call(7, &request).topics[0].error_code
    }
}
