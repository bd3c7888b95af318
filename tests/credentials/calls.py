"""One call over each front end, on a connection of its own. Its headers are sent before its messages."""

import contextlib
import hashlib
import hmac
import http.client
import json
import re
import select
import socket
import ssl
import subprocess
import time
from dataclasses import dataclass

import grpc

from tests.harness import grpc_client, websocket
from tests.harness.checks import expect
from tests.harness.waiting import TIMEOUT_S
from tests.harness.web import b64

PLAIN_PORT, PEER_PORT, TLS_PORT, HTTP_PORT = 2379, 2380, 2381, 4603
PATHS = {
    "Range": "kv/range", "Put": "kv/put", "Watch": "watch", "LeaseKeepAlive": "lease/keepalive",
    "Observe": "election/observe", "Campaign": "election/campaign", "Lock": "lock/lock",
    "UserAdd": "auth/user/add", "Snapshot": "maintenance/snapshot",
}  # fmt: skip
RANGE_STREAM = grpc_client.Method("/etcdserverpb.KV/RangeStream", "RangeReq", "Empty")
REFUSAL = re.compile("invalid auth token|auth store is old|permission denied|client certificate|access key|[Ss]ignature|SessionEnded|may not")


@dataclass
class Credential:
    token: str = ""
    # The name of the files NAME.crt and NAME.key.
    certificate: str = ""
    # The `id` and the `secret` of an access key or a console session.
    key: dict | None = None
    # Only the HTTP gateway accepts a console session.
    is_session: bool = False

    def connect(self, host, port=PLAIN_PORT):
        stream = socket.create_connection((host, TLS_PORT if self.certificate else port), TIMEOUT_S)
        if not self.certificate:
            return stream
        context = ssl.create_default_context(cafile="ca.crt")
        context.verify_flags = ssl.VERIFY_DEFAULT
        context.load_cert_chain(f"{self.certificate}.crt", f"{self.certificate}.key")
        return context.wrap_socket(stream, server_hostname=host)

    def headers(self, verb, authority, target, body):
        if not self.key:
            return {"Authorization": self.token} if self.token else {}
        date = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        scope, names = f"{date[:8]}/chainfire/chainfire/aws4_request", "host;x-amz-date"
        key = f"AWS4{self.key['secret']}".encode()
        for part in scope.split("/"):
            key = hmac.digest(key, part.encode(), "sha256")
        path, _, query = target.partition("?")
        request = f"{verb}\n{path}\n{query}\nhost:{authority}\nx-amz-date:{date}\n\n{names}\n{hashlib.sha256(body).hexdigest()}"
        text = f"AWS4-HMAC-SHA256\n{date}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}"
        signature = hmac.digest(key, text.encode(), "sha256").hex()
        fields = f"Credential={self.key['id']}/{scope}, SignedHeaders={names}, Signature={signature}"
        return {"x-amz-date": date, "Authorization": f"AWS4-HMAC-SHA256 {fields}"}


class Call:
    """`send` sends the call's message, and `receive` returns the next response as text, or nothing at the end."""

    was_refused = False

    def is_served(self):
        """A call may fail or end only because of its credential."""
        response = self.receive()
        if response and not re.search(r'"(error|code|canceled)"|^chainfire:', response):
            return True
        expect(REFUSAL.search(response) if response else self.was_refused, f"{type(self).__name__} failed: {response!r}")
        self.was_refused = True
        return False

    def ask(self):
        self.send()
        return self.is_served()


def to_json(message):
    return json.dumps(message, default=b64).replace('"create"', '"create_request"').encode()


class Grpc(Call):
    def __init__(self, host, credential, method, message):
        if name := credential.certificate:
            self.client = grpc_client.Client(f"{host}:{TLS_PORT}", ("ca.crt", f"{name}.key", f"{name}.crt"))
        else:
            self.client = grpc_client.Client(f"{host}:{PLAIN_PORT}")
        # Completes the handshake.
        with contextlib.suppress(grpc.RpcError):
            self.client.unary("Check", {"service": "x"})
        if credential.token:
            self.client.metadata = [("token", credential.token)]
        self.message = message
        self.takes_more = method in ("Watch", "LeaseKeepAlive")
        self.stream = self.client.stream(RANGE_STREAM if method == "RangeStream" else method, 3 * TIMEOUT_S)

    def send(self):
        self.stream.send(self.message)
        if not self.takes_more:
            self.stream.half_close()

    def receive(self):
        try:
            return to_json(next(self.stream)).decode()
        except grpc.RpcError as error:
            return json.dumps({"error": error.details()})

    def close(self):
        self.stream.close()
        self.client.close()


class WebSocket(Call):
    def __init__(self, host, credential, method, message, **headers):
        self.message = to_json(message)
        headers |= credential.headers("GET", host, "", b"")
        self.websocket = websocket.WebSocket(credential.connect(host), host, f"/v3/{PATHS[method]}", headers)
        expect(self.websocket.is_upgraded, "the handshake was refused")
        self.responses = self.websocket.payloads()

    def send(self):
        # Writing to a socket that the server has closed could discard its last message.
        if not (self.was_refused or self.is_closed()):
            self.websocket.send(self.message)

    def is_closed(self):
        poll = select.poll()
        poll.register(self.websocket.socket, select.POLLRDHUP)
        return bool(poll.poll(0))

    def receive(self):
        return next(self.responses, b"").decode()

    def close(self):
        self.websocket.close()


class Http(Call):
    """A request without a message is a GET."""

    port = HTTP_PORT

    def __init__(self, host, credential, target, message=None):
        verb, self.body = ("GET", b"") if message is None else ("POST", to_json(message))
        self.connection, self.response = http.client.HTTPConnection(host, self.port), None
        self.connection.sock = credential.connect(host, self.port)
        headers = credential.headers(verb, f"{host}:{self.port}", target, self.body)
        self.connection.request(verb, target, headers=headers | {"Content-Length": len(self.body)})

    def send(self):
        self.connection.send(self.body)

    def receive(self):
        is_first = not self.response
        self.response = self.response or self.connection.getresponse()
        lines = (line.decode() for line in self.response)
        # Leaves out the progress notifications of a watch.
        return next((it for it in lines if is_first or not re.fullmatch(r'\{"revision":"\d+"\}\n', it)), "")

    def close(self):
        self.connection.close()


class Json(Http):
    port = PLAIN_PORT

    def __init__(self, host, credential, method, message):
        super().__init__(host, credential, f"/v3/{PATHS[method]}", message)


class Native(Call):
    """A command that prints JSON."""

    def __init__(self, host, credential, binary, *arguments):
        self.command = [binary, "--endpoints", f"{host}:{PEER_PORT}", "--timeout", "60s", "-o", "json", *arguments]
        self.variables = {"CHAINFIRE_ACCESS_KEY_ID": credential.key["id"], "CHAINFIRE_SECRET_ACCESS_KEY": credential.key["secret"]}
        self.process = None

    def send(self):
        self.process = subprocess.Popen(self.command, env=self.variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, bufsize=0)

    def receive(self):
        expect(select.select([self.process.stdout], [], [], TIMEOUT_S)[0], "the command prints nothing")
        return self.process.stdout.readline().decode()

    def close(self):
        if self.process:
            self.process.kill()
            self.process.wait()
