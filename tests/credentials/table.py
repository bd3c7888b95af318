"""Checks each cell of the table "When a credential ends" in docs/security.md."""

import time
from functools import partial
from pathlib import Path

from tests.credentials import holders
from tests.credentials.calls import Grpc, Http, Json, Native, WebSocket
from tests.harness.checks import CheckError, expect, expect_equal
from tests.harness.waiting import wait_for
from tests.harness.web import b64

MANUAL = Path(__file__).parents[2] / "docs/security.md"
HOLDERS = {
    "token from a password": holders.PasswordToken,
    "token from an access key": holders.KeyToken,
    "JWT": holders.Jwt,
    "certificate that names a user": holders.Certificate,
    "access key": holders.AccessKey,
    "console session of an administrator": holders.AdministratorSession,
    "console session of another user": holders.Session,
}
# Whether new requests are served, and whether running calls continue.
EFFECTS = {"none": (True, True), "refused": (False, True), "ended": (False, False)}


def fronts_of(credential):
    """Only JSON carries a signature, and a certificate names a user only over gRPC."""
    if credential.key:
        return (Json,)
    return (Grpc,) if credential.certificate else (Json, Grpc, WebSocket)


def is_read_served(host, credential, key):
    if credential.is_session:
        call = Http(host, credential, "/v1/kv/range", {"key": key})
    else:
        call = fronts_of(credential)[0](host, credential, "Range", {"key": key})
    try:
        return call.ask()
    except CheckError as error:
        expect(credential.certificate and "failed to connect" in str(error), error)
        return False
    finally:
        call.close()


class Calls:
    """Every kind of call that a credential can make. `unsent` ones have yet to send a request."""

    def __init__(self, holder, credential):
        self.holder, self.credential, self.root = holder, credential, holder.site.root
        self.unsent, self.running, self.locks = {}, {}, []
        self.key, host = f"{holder.name}/k".encode(), holder.host
        self.lease = int(self.root("lease/grant", TTL=holders.LONG_S)["ID"])
        revision = self.write()
        holder.site.settle()
        for front in () if credential.is_session else fronts_of(credential):
            self.open_on_etcd_port(front, partial(front, host, credential))
        if credential.key:
            self.unsent["Http put"] = Http(host, credential, "/v1/kv/put", {"key": holder.name.encode()})
            self.start("Http watch", Http(host, credential, f"/v1/watch?key={holder.name}%2Fk"))
        if credential.key and not credential.is_session:
            native = partial(Native, host, credential, holder.site.cluster.chainfire)
            self.unsent["Native get"] = native("get", self.key)
            self.start("Native watch", native("watch", self.key, "--rev", revision))

    def write(self):
        return self.root("kv/put", key=b64(self.key), lease=self.lease)["header"]["revision"]

    def start(self, name, call):
        expect(call.ask(), f"{name} is refused from the start")
        self.running[name] = call

    def open_on_etcd_port(self, front, call):
        name, label = self.holder.name.encode(), front.__name__
        messages = {
            "Range": {"key": self.key}, "Put": {"key": name},
            "Watch": {"create": {"key": self.key}}, "LeaseKeepAlive": {"ID": self.lease},
        }  # fmt: skip
        self.start(f"{label} Watch", call("Watch", messages["Watch"]))
        if front is Grpc:
            messages["RangeStream"] = messages["Range"]
        if front is not Json:
            self.unsent[f"{label} second watch"] = self.running[f"{label} Watch"]
            self.unsent[f"{label} second renewal"] = renewals = call("LeaseKeepAlive", messages["LeaseKeepAlive"])
            expect(renewals.ask(), "the first renewal is refused")
        if not self.credential.key:
            messages["Observe"] = {"name": name}
            self.start(f"{label} Observe", call("Observe", messages["Observe"]))
            for method in ("Lock", "Campaign"):
                self.wait_in_queue(f"{label} {method}", partial(call, method))
        self.unsent |= {f"{label} {method}": call(method, message) for method, message in messages.items()}

    def wait_in_queue(self, label, call):
        name = f"{self.holder.name}-{label}".encode()
        self.locks.append(b64(name + b"/0"))
        self.root("kv/put", key=self.locks[-1])
        self.running[label] = call({"name": name, "lease": self.lease})
        self.running[label].send()
        wait_for(label, lambda: "kvs" in self.root("kv/range", key=b64(b"%s/%x" % (name, self.lease))))

    def deviations(self, event, serves_requests, continues):
        requests = {name: call.ask() for name, call in self.unsent.items()}
        requests["a new call"] = is_read_served(self.holder.host, self.credential, self.key)
        self.write()
        for key in self.locks:
            self.root("kv/deleterange", key=key)
        is_certificate = bool(self.credential.certificate)
        # A new call needs a new connection, and a handshake does check the expiry of a certificate.
        exceptions = {"a new call": False} if is_certificate and event == "expiry" else {}
        wrong = [name for name, is_served in requests.items() if is_served != exceptions.get(name, serves_requests)]
        waits = ("Lock", "Campaign") if isinstance(self.holder, holders.Jwt) else ()
        expected = {name: serves_requests if name.endswith(waits) else continues for name in self.running}
        if is_certificate and not serves_requests:
            # The second watch has ended this stream.
            expected |= {"Grpc Watch": False}
        return wrong + [f"running {name}" for name, call in self.running.items() if call.is_served() != expected[name]]

    def close(self):
        for call in (*self.unsent.values(), *self.running.values()):
            call.close()
        self.unsent, self.running = {}, {}


def expired(new_holder, open_calls, life_s=3):
    """Returns calls whose credential has expired since they were opened. On a busy machine, it must live longer."""
    holder = new_holder()
    credential = holder.issue(life_s)
    try:
        calls = open_calls(holder, credential)
        expect(is_read_served(holder.host, credential, holder.name.encode()), "expired too soon")
    except (CheckError, OSError):
        if life_s > 20:
            raise
        return expired(new_holder, open_calls, 3 * life_s)
    end = time.time() + life_s + 1
    wait_for("the expiry", lambda: time.time() > end)
    return calls


def check_cell(site, kind, event, effect):
    if event == "expiry":
        calls = expired(partial(kind, site), Calls)
    else:
        holder = kind(site)
        calls = Calls(holder, holder.issue(holders.LONG_S))
        if event == "rotation" and holder.rotation_restarts:
            calls.close()
        getattr(holder, event.replace(" ", "_"))()
        site.settle()
    wrong = calls.deviations(event, *EFFECTS[effect])
    calls.close()
    return wrong


def every_cell(cluster):
    section = MANUAL.read_text().partition("## When a credential ends")[2].partition("\n## ")[0]
    (_, *events), *rows = (line.strip("| ").split(" | ") for line in section.splitlines() if line.startswith("| "))
    expect_equal([row[0] for row in rows], list(HOLDERS), "the rows of the manual")
    site, failures = holders.Site(cluster).enable_auth(), []
    for name, *effects in rows:
        for event, effect in zip(events, effects, strict=True):
            try:
                wrong = check_cell(site, HOLDERS[name], event, effect)
            except CheckError as error:
                wrong = error
            if wrong:
                failures.append(f"{name}, {event} ({effect}): {wrong}")
    expect(not failures, "\n".join(failures))
    return f"{len(rows) * len(events)} cells"
