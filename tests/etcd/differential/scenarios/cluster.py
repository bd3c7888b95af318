"""The Cluster and Maintenance services, on one member."""

import hashlib

from tests.harness.ports import Port

from .generator import INT64_MAX


def members(client):
    first, second = Port(), Port()
    addresses = {"client": client.server.etcd, "peer": client.server.peer, "first": first.address, "second": second.address}
    urls = {name: f"http://{address}" for name, address in addresses.items()}
    names = {url: name for name, url in urls.items()}

    def call(method, case="", **request):
        """Ports differ between the servers, and so does the order by ID."""
        # etcd 3.5 responds to a membership change before Raft counts it as applied, and drops another that
        # arrives in between (etcd issue 14040). A linearizable read waits for Raft.
        client.revision()
        response = client.ask(method, **request)
        for member in response.get("members", []) + [response.get("member", {})]:
            for field in member.keys() & {"peerURLs", "clientURLs"}:
                member[field] = [names.get(url, url) for url in member[field]]
        response.get("members", []).sort(key=lambda member: member["peerURLs"])
        return client.note(f"{method} {case}".strip(), response, request)

    call("MemberList", linearizable=True)
    own = call("MemberList")["members"][0]["ID"]
    for bad in ([], [""], ["no url"], ["ftp://127.0.0.1:1"], ["http://127.0.0.1"], [urls["peer"]]):
        call("MemberAdd", peerURLs=bad, isLearner=True)
    for unknown in (0, 404, 2**64 - 1):
        call("MemberRemove", "unknown", ID=unknown)
        call("MemberPromote", "unknown", ID=unknown)
        call("MemberUpdate", "unknown", ID=unknown, peerURLs=[urls["first"]])
    call("MemberPromote", "of a voter", ID=own)
    learner = call("MemberAdd", peerURLs=[urls["first"]], isLearner=True)["member"]["ID"]
    call("MemberPromote", "too early", ID=learner)
    client.call("MoveLeader", "to a learner", targetID=learner)
    call("MemberUpdate", "to a URL in use", ID=learner, peerURLs=[urls["peer"]])
    call("MemberUpdate", "of a learner", ID=learner, peerURLs=[urls["second"]])
    call("MemberRemove", ID=learner)
    call("MemberRemove", "again", ID=learner)
    call("MemberRemove", "of the only voter", ID=own)
    # Last, because etcd has no quorum afterwards.
    call("MemberAdd", "of a voter", peerURLs=[urls["second"]])


def maintenance(client):
    for value in (b"1", b"2", b"3", b"4"):
        client.call("Put", key=b"a", value=value)
    status = client.call("Status")
    own = status["header"]["member_id"]
    client.note("the only member leads", status["leader"] == own)
    client.call("Hash")
    client.call("HashKV", "before any compaction")
    client.call("Compact", revision=3, physical=True)
    for revision in (-1, 0, 2, 3, 4, 5, 6, INT64_MAX):
        client.call("HashKV", f"at {revision}", revision=revision)
    client.call("Defragment")
    client.call("Range", key=b"a", revision=3)
    for target in (0, 404, own):
        client.call("MoveLeader", targetID=target)
    client.call("Downgrade", version="3.4.0")
    for service in ("", "unknown"):
        client.call("Check", service=service)
    snapshot, data = client.stream("Snapshot").send().half_close(), b""
    while "blob" in (part := snapshot.receive()):
        data += part["blob"]
    is_intact = hashlib.sha256(data[:-32]).digest() == data[-32:]
    is_bbolt = data[16:20] == bytes.fromhex("edda0ced")
    client.note("Snapshot", {"last": part, "excess": len(data) % 512, "is_intact": is_intact, "is_bbolt": is_bbolt})
    client.call("Alarm", "get")
    client.call("Alarm", "deactivate", action=2, memberID=own, alarm=1)
    client.call("Alarm", "activate", action=1, memberID=own, alarm=1)
    client.call("Alarm", "deactivate after activate", action=2, memberID=own, alarm=1)
    client.call("Put", key=b"a")
