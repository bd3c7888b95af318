"""An S3 server, and a proxy in front of it that fails on request and stands in for STS."""

import contextlib
import datetime
import hashlib
import http.client
import http.server
import json
import os
import socket
import ssl
import threading
import time

from tests.harness.checks import expect
from tests.harness.network import CLONE_NEWNET
from tests.harness.process import LIBC, run, spawn

PORT, KEY, SECRET = 8333, "archivekey", "archivesecret"


def request(method, path, body=""):
    """`path` may have curl's ranges, such as [1-9]."""
    signature = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"{KEY}:{SECRET}", "-H", f"x-amz-content-sha256: {hashlib.sha256(body.encode()).hexdigest()}"]
    content = ["-H", "Content-Type: text/plain", "--data-raw", body] if body else ["-H", "Content-Length: 0"]
    return run("curl", "-sS", "--fail", "-X", method, *content, *signature, f"http://127.0.0.1:{PORT}/{path}")


def start_server(directory):
    user = {"name": "test", "credentials": [{"accessKey": KEY, "secretKey": SECRET}], "actions": ["Admin", "Read", "Write", "List"]}
    (directory / "s3.json").write_text(json.dumps({"identities": [user]}))
    (directory / "s3").mkdir()
    flags = ["-dir=s3", "-ip=127.0.0.1", "-s3.config=s3.json", f"-s3.port={PORT}", "-master.telemetry=false", "-webdav=false", "-admin.ui=false"]
    # SeaweedFS has sockets and logs at fixed paths in /tmp.
    own_tmp = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /tmp && cd /tmp && TMPDIR=/tmp exec "$@"', directory]
    spawn([*own_tmp, "weed", "mini", *flags], directory / "weed.log").wait_ready(lambda: request("PUT", "backups") is not None)
    os.environ.update({name: "" for name in os.environ if name.startswith("AWS_")})


class Proxy(http.server.ThreadingHTTPServer):
    """`fault` returns what happens to the next request. Processes that start later use this proxy."""

    request_queue_size = 128

    def __init__(self, certificate=None):
        super().__init__(("127.0.0.1", 0), Handler)
        self.fault, self.uploads, self.tokens = lambda: None, [], []
        # The number of objects in each page of a listing of the log.
        self.listed = []
        # Receives each request first, and may delay it.
        self.observe = lambda _: None
        # Whether the conditions of uploads are "kept", "refused" or "ignored".
        self.conditions, self.wrap = "kept", lambda listener: listener
        if certificate:
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            tls.load_cert_chain(f"{certificate}.crt", f"{certificate}.key")
            self.wrap = lambda listener: tls.wrap_socket(listener, server_side=True)
            self.socket = self.wrap(self.socket)
        self.url = f"{'https' if certificate else 'http'}://127.0.0.1:{self.server_port}"
        os.environ.update(AWS_ENDPOINT_URL=self.url, AWS_ACCESS_KEY_ID=KEY, AWS_SECRET_ACCESS_KEY=SECRET)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def serve_on(self, host):
        """Listen on that host's loopback address too."""
        with open("/proc/thread-self/ns/net") as ours, open(host.namespace) as theirs:
            expect(LIBC.setns(theirs.fileno(), CLONE_NEWNET) == 0, "setns failed")
            listener = self.wrap(socket.create_server(("127.0.0.1", self.server_port)))
            expect(LIBC.setns(ours.fileno(), CLONE_NEWNET) == 0, "setns failed")

        def accept():
            while True:
                with contextlib.suppress(OSError):
                    self.process_request(*listener.accept())

        threading.Thread(target=accept, daemon=True).start()

    def server_bind(self):
        """Without the base class's name lookup."""
        self.socket.bind(self.server_address)
        self.server_port = self.socket.getsockname()[1]


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def handle(self):
        with contextlib.suppress(OSError):
            super().handle()

    def do_GET(self):
        body, fault = self.rfile.read(int(self.headers.get("Content-Length", 0))), self.server.fault()
        self.server.observe(self)
        if "AssumeRoleWithWebIdentity" in self.path + repr(body[:2000]):
            return self.respond(200, self.assume_role(self.path + body.decode()))
        if fault == "slow down":
            return self.respond(503, b"<Error><Code>SlowDown</Code></Error>")
        if self.server.conditions != "kept" and any(it in self.headers for it in ("If-Match", "If-None-Match")):
            if self.server.conditions == "refused":
                return self.respond(501, b"<Error><Code>NotImplemented</Code></Error>")
            request("PUT", self.path[1:], body.decode())
            return self.respond(200, b"", [("ETag", '"ignored"')])
        self.close_connection = fault is not None
        if fault == "away":
            return None
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", PORT)) as server:
            server.request(self.command, self.path, body, dict(self.headers))
            response = server.getresponse()
            self.server.uploads += [self.path] if self.command == "PUT" else []
            if fault == "no response":
                return self.rfile.read(1)
            time.sleep(0.5 if fault == "slow" else 0)
            headers = [it for it in response.getheaders() if it[0].lower() in ("etag", "last-modified")]
            content = response.read()
            self.server.listed += [content.count(b"<Key>")] if "list-type" in self.path and "log" in self.path else []
            return self.respond(response.status, content, headers, is_cut=fault == "cut")

    do_PUT = do_POST = do_DELETE = do_GET

    def assume_role(self, request):
        self.server.tokens.append(request)
        expiry = datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=2)
        fields = {"AccessKeyId": KEY, "SecretAccessKey": SECRET, "SessionToken": "", "Expiration": expiry.isoformat()}
        text = "".join(f"<{name}>{value}</{name}>" for name, value in fields.items())
        for name in ("Credentials", "AssumeRoleWithWebIdentityResult", "AssumeRoleWithWebIdentityResponse"):
            text = f"<{name}>{text}</{name}>"
        return text.encode()

    def respond(self, status, body, headers=(), is_cut=False):
        self.send_response_only(status)
        for header in (*headers, ("Content-Length", len(body))):
            self.send_header(*header)
        self.end_headers()
        self.wfile.write(body[: len(body) // 2] if is_cut else body)
