"""The runbook's settings against the stall of a transactional librdkafka producer (confluentinc/librdkafka#5511)."""

# Since 2.10, a producer keeps waiting for its group's coordinator after that broker has left the metadata, whatever the timeout. It looks
# for the successor only when one of its connections opens or closes, and this setting makes that happen.
AGAINST_STALLS: dict[str, object] = {'connections.max.idle.ms': 5000}


def against_stalls(bootstrap: str) -> dict[str, object]:
    """With a single broker, no connection is left for that lookup when one closes. So the producer must not forget the broker."""
    return AGAINST_STALLS if ',' in bootstrap else AGAINST_STALLS | {'metadata.recovery.strategy': 'none'}
