"""Clients over HTTP/1.1: a GET request, and etcd's JSON gateway."""

import base64
import contextlib
import http.client
import json
import ssl
from collections.abc import Iterator
from typing import Any

from tests.harness.checks import CheckError
from tests.harness.waiting import TIMEOUT_S

Json = dict[str, Any]
Login = tuple[str, str]


def b64(data: bytes) -> str:
    return base64.b64encode(data).decode()


EVERYTHING = {"key": b64(b"\0"), "range_end": b64(b"\0")}


def http_get(host: str, port: int, path: str, tls: ssl.SSLContext | None = None) -> tuple[int, str]:
    """Return the status and the body. The status is 0 if there is no response."""
    connection = (
        http.client.HTTPSConnection(host, port, timeout=TIMEOUT_S, context=tls)
        if tls
        else http.client.HTTPConnection(host, port, timeout=TIMEOUT_S)
    )
    with contextlib.closing(connection):
        try:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            return 0, repr(error)


class RefusedError(CheckError):
    """The server responded with an error."""


class Gateway:
    """etcd's JSON API at HOST:PORT, of etcd or of Chainfire. Any thread may call it."""

    def __init__(self, address: str, login: Login | None = None, timeout_s: float = TIMEOUT_S) -> None:
        self.address, self.timeout_s = address, timeout_s
        self.headers: dict[str, str] = {}
        if login:
            token = self("auth/authenticate", name=login[0], password=login[1])["token"]
            self.headers["Authorization"] = token

    def __call__(self, path: str, /, **body: object) -> Json:
        with self.post(path, body) as response:
            return dict(json.load(response))

    @contextlib.contextmanager
    def post(self, path: str, body: Json) -> Iterator[http.client.HTTPResponse]:
        """A stream has one message in each line."""
        connection = http.client.HTTPConnection(self.address, timeout=self.timeout_s)
        with contextlib.closing(connection):
            try:
                connection.request("POST", f"/v3/{path}", json.dumps(body), self.headers)
                response = connection.getresponse()
                if response.status != http.client.OK:
                    raise RefusedError(f"{path}: {response.read().decode()}")
                yield response
            except (OSError, http.client.HTTPException) as error:
                raise CheckError(f"{path}: {error!r}") from error

    def refusal(self, path: str, /, **body: object) -> str:
        """Return the error of a request that the server must refuse."""
        try:
            self(path, **body)
        except RefusedError as error:
            return str(error)
        raise AssertionError(f"{path} was not refused")

    def revision(self) -> int:
        return int(self("kv/range", key=b64(b"any"))["header"]["revision"])

    def snapshot(self) -> Iterator[bytes]:
        with self.post("maintenance/snapshot", {}) as lines:
            for line in lines:
                yield base64.b64decode(json.loads(line)["result"].get("blob", ""))
