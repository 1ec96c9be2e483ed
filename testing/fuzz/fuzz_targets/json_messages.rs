//! API key and version (two bytes each), then a request in JSON or the body of a response, which the client reads by the schema. A
//! request that it encodes is one that the broker's own codec reads.
#![no_main]

use bytes::Bytes;
use fencepost_client::{Reply, json};
use fencepost_protocol::{ApiKey, RequestBody};
use fencepost_types::wire::{DecodeError, Reader};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    let [key_high, key_low, version_high, version_low, body @ ..] = input else { return };
    let Some(api_key) = ApiKey::from_code(i16::from_be_bytes([*key_high, *key_low])) else { return };
    let version = i16::from_be_bytes([*version_high, *version_low]);
    let _ = json::response(&Reply { api_key, version, body: Bytes::copy_from_slice(body) });
    let Ok(request) = serde_json::from_slice(body) else { return };
    let Ok(encoded) = json::encode(api_key, version, &request) else { return };
    let _ = json::encoded(&encoded);
    match RequestBody::decode(api_key, version, &mut Reader::new(encoded.body)) {
        // The broker limits the elements of a request by its size.
        Ok(_) | Err(DecodeError::TooManyElements) => {}
        Err(error) => panic!("{error}: {request}"),
    }
});
