"""The client's side of a WebSocket (RFC 6455), as far as a watch needs it."""

import os
import struct

from tests.harness.web import b64

FINAL, MASKED, OPCODE = 0x80, 0x80, 0x0F
TEXT, BINARY, CLOSE = 1, 2, 8


def upgrade_request(host, path):
    headers = {"Host": host, "Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": 13}
    headers["Sec-WebSocket-Key"] = b64(os.urandom(16))
    lines = [f"GET {path} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items()), "", ""]
    return "\r\n".join(lines).encode()


def frame(text):
    """A mask of zeros leaves the payload as it is."""
    length = bytes([MASKED | len(text)]) if len(text) < 126 else struct.pack("!BH", MASKED | 126, len(text))
    return bytes([FINAL | TEXT]) + length + bytes(4) + text


def is_upgraded(file):
    """Reads the response to the upgrade request."""
    try:
        status = file.readline()
        while file.readline().strip():
            pass
    except OSError:
        return False
    return b" 101 " in status


def messages(file):
    """Yields the messages until the connection ends."""

    def read(count):
        if len(data := file.read(count)) < count:
            raise ConnectionResetError
        return data

    payloads = []
    while True:
        flags, length = read(2)
        if length >= 126:
            length = int.from_bytes(read(2 if length == 126 else 8))
        payload = read(length)
        if flags & OPCODE == CLOSE:
            return
        if flags & OPCODE <= BINARY:
            payloads.append(payload)
            if flags & FINAL:
                yield b"".join(payloads)
                payloads.clear()
