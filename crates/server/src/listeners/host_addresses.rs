//! The clients that come from a container's host through a published port. The address on which they arrive is the container's, which
//! they may not reach.

use std::net::IpAddr;
use std::sync::LazyLock;

/// The variable with their addresses, separated by commas. The image's entry point sets it.
#[doc(hidden)]
pub const HOST_ADDRESSES: &str = "FENCEPOST_HOST_ADDRESSES";

static ADDRESSES: LazyLock<Vec<IpAddr>> = LazyLock::new(|| {
    let list = std::env::var(HOST_ADDRESSES).unwrap_or_default();
    let parse = |text: &str| {
        let address =
            text.parse().inspect_err(|_| tracing::warn!(?text, "{HOST_ADDRESSES} takes only IP addresses"));
        address.ok()
    };
    list.split(',').map(str::trim).filter(|text| !text.is_empty()).filter_map(parse).collect()
});

/// The host to advertise to a client at `peer`, if it is one of them.
pub(super) fn advertised_to(peer: IpAddr) -> Option<String> {
    ADDRESSES.contains(&peer.to_canonical()).then(|| "127.0.0.1".to_owned())
}
