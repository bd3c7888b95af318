"""etcd's API over gRPC."""

import contextlib
import functools
import queue

import grpc

from tests.etcd.differential.grpc_client import METHODS, OPTIONS
from tests.etcd.lib import wire
from tests.traffic.protocols import etcd_messages
from tests.traffic.protocols.stream import Stream

RECONNECT_SOON = [(f"grpc.{name}_reconnect_backoff_ms", 200) for name in ("initial", "max")]
EVENTS_TAG = 11 << 3 | 2


class Grpc:
    def __init__(self, members):
        self.channels = {it: grpc.insecure_channel(it.etcd, OPTIONS + RECONNECT_SOON) for it in members}

    def call(self, member, request):
        method, message = etcd_messages.to_request(request)
        path, request_type, response_type = METHODS[method]
        send = self.channels[member].unary_unary(path)
        try:
            data = send(wire.encode(request_type, message), etcd_messages.CALL_TIMEOUT_S)
        except grpc.RpcError as error:
            return etcd_messages.from_error(error.code().value[0], error.details())
        return etcd_messages.from_reply(method, wire.decode(response_type, data))

    def open_stream(self, member, _rng):
        return GrpcStream(member)

    def close(self):
        for channel in self.channels.values():
            channel.close()
        decode_event.cache_clear()


class GrpcStream(Stream):
    def __init__(self, member):
        super().__init__()
        self._channel, self._requests = grpc.insecure_channel(member.etcd, OPTIONS), queue.SimpleQueue()
        self._call = self._channel.stream_stream(METHODS["Watch"][0])(iter(self._requests.get, None))

    def send(self, requests):
        for data in [wire.encode("WatchReq", etcd_messages.to_watch_request(it)) for it in requests]:
            self._requests.put(data)

    def _responses(self):
        with contextlib.suppress(grpc.RpcError):
            for data in self._call:
                rest, events = split_events(data)
                yield etcd_messages.from_watch_response(wire.decode("WatchRes", rest), map(decode_event, events))

    def _disconnect(self):
        self._requests.put(None)
        self._call.cancel()
        self._channel.close()


@functools.cache
def decode_event(data):
    """Most events arrive on many watches, and decoding is most of a client's work."""
    return etcd_messages.from_event(wire.decode("Event", data))


def split_events(data):
    """Returns a watch response without its events, and the encoded events. All its tags have one byte."""
    rest, events, position = [], [], 0
    while position < len(data):
        start, tag = position, data[position]
        number = shift = 0
        while True:
            position += 1
            number |= (data[position] & 127) << shift
            shift += 7
            if data[position] < 128:
                break
        body = position + 1
        position = body + number if tag & 7 == 2 else body
        if tag == EVENTS_TAG:
            events.append(data[body:position])
        else:
            rest.append(data[start:position])
    return b"".join(rest), events
