"""Repeats InitProducerId until each transactional id is one epoch below the highest that a client can hold."""
import kprobe as k

# The next instance gets 32766.
LAST_EPOCH = 32765
WINDOW = 200


def exhaust(probe, name):
    error, _, epoch = probe.init_pid(name)
    sent = []
    while error == 'NONE' and (sent or epoch < LAST_EPOCH):
        while len(sent) < min(WINDOW, LAST_EPOCH - epoch):
            request = k.InitProducerIdRequest[4](transactional_id=name, transaction_timeout_ms=60000, producer_id=-1, producer_epoch=-1)
            sent.append(probe.conn.send(request))
        answer = probe.conn.receive(sent.pop(0))
        error, epoch = k.error_name(answer.error_code), answer.producer_epoch
    return error, epoch
