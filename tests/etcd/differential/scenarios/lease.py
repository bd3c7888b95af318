"""The Lease service."""

from tests.etcd.differential.watcher import Watcher

from .generator import INT64_MAX

IDS = (1, -1, INT64_MAX, -(2**63) + 2**32)


def edges(client):
    for ttl in (-INT64_MAX, -1, 0, 1, 2, 3, 9_000_000_000, 9_000_000_001, INT64_MAX):
        client.call("LeaseGrant", ID=5, TTL=ttl)
        client.ask("LeaseRevoke", ID=5)
    chosen = client.ask("LeaseGrant", TTL=100)
    client.note("LeaseGrant without an ID", chosen | {"ID": chosen["ID"] > 0})
    client.call("LeaseRevoke", ID=chosen["ID"])
    renewals = client.stream("LeaseKeepAlive")
    for lease in IDS:
        for _ in range(2):
            client.call("LeaseGrant", ID=lease, TTL=3600)
        client.call("Put", key=b"of %d" % lease, lease=lease)
        client.call("Put", key=b"moved", lease=lease, prev_kv=True)
    client.call("LeaseLeases")
    for lease in (*IDS, 0, 404):
        client.note("LeaseKeepAlive", renewals.send(ID=lease).receive(), lease)
        for keys in (False, True):
            client.call("LeaseTimeToLive", ID=lease, keys=keys)
        for _ in range(2):
            client.call("LeaseRevoke", ID=lease)
        client.call("Range", key=b"\0", range_end=b"\0")
    client.note("LeaseKeepAlive after a half-close", renewals.half_close().receive())

    watcher = Watcher(client)
    watcher.create(key=b"e", range_end=b"f", prev_kv=True, filters=[0])
    client.call("LeaseGrant", ID=-7, TTL=3)
    client.fill([(b"e2", b"2"), (b"e1", b"1")], lease=-7)
    client.note("Watch of an expiry", watcher.stream.receive())
    client.call("LeaseTimeToLive", ID=-7)
    client.call("LeaseLeases")
    client.call("LeaseGrant", "with the lowest ID", ID=-INT64_MAX - 1, TTL=3600)
