"""etcd's messages as dictionaries, with the field names of tests/etcd/lib/wire.py."""

import time

from tests.traffic.history import (
    Cancel,
    Cause,
    Compact,
    Create,
    Delete,
    Event,
    Failure,
    Get,
    Grant,
    Pair,
    Put,
    Reply,
    Response,
    Result,
    Revoke,
    Txn,
)

CALL_TIMEOUT_S = 60
COMPARE_LESS, TARGET_MOD_REVISION = 2, 2
FILTER_NO_PUT, FILTER_NO_DELETE = 0, 1
# gRPC's Cancelled, Unknown, DeadlineExceeded and Unavailable.
AMBIGUOUS_CODES = {1, 2, 4, 14}
OPERATION_FIELDS = {"Range": "range", "Put": "put", "DeleteRange": "del"}


def key_fields(keys):
    return {"key": keys.key, "range_end": keys.end} if keys.end else {"key": keys.key}


def to_request(request):
    """Returns the name of the method, and its message."""
    match request:
        case Put(key, value, lease, prev_kv):
            return "Put", {"key": key, "value": value, "lease": lease, "prev_kv": prev_kv}
        case Delete(keys, prev_kv):
            return "DeleteRange", key_fields(keys) | {"prev_kv": prev_kv}
        case Get(keys, revision, limit, serializable):
            return "Range", key_fields(keys) | {"revision": revision, "limit": limit, "serializable": serializable}
        case Txn(success, failure, guard):
            compare = {"result": COMPARE_LESS, "target": TARGET_MOD_REVISION}
            compares = [compare | {"key": guard[0], "mod_revision": guard[1]}] if guard else []
            return "Txn", {"compare": compares, "success": to_branch(success), "failure": to_branch(failure)}
        case Grant(lease, ttl_s):
            return "LeaseGrant", {"ID": lease, "TTL": ttl_s}
        case Revoke(lease):
            return "LeaseRevoke", {"ID": lease}
        case Compact(revision):
            return "Compact", {"revision": revision}


def to_branch(operations):
    return [{OPERATION_FIELDS[method]: message} for method, message in map(to_request, operations)]


def to_watch_request(request):
    match request:
        case Create(id, watch):
            filters = [FILTER_NO_PUT] * watch.no_puts + [FILTER_NO_DELETE] * watch.no_deletes
            options = {"prev_kv": watch.prev_kv, "progress_notify": watch.notify, "fragment": watch.fragments}
            fields = {"watch_id": id, "start_revision": watch.start, "filters": filters}
            return {"create": key_fields(watch.keys) | fields | options}
        case Cancel(id):
            return {"cancel": {"watch_id": id}}
    return {"progress": {}}


def from_pair(pair):
    get = pair.get
    numbers = int(get("create_revision", 0)), int(get("mod_revision", 0)), int(get("version", 0)), int(get("lease", 0))
    return Pair(pair["key"], get("value", b""), *numbers)


def from_event(event):
    previous = event.get("prev_kv")
    return Event(event.get("type") in (1, "DELETE"), from_pair(event["kv"]), from_pair(previous) if previous else None)


def from_result(message):
    pairs = [message["prev_kv"]] if "prev_kv" in message else message.get("kvs") or message.get("prev_kvs", ())
    count = int(message.get("count") or message.get("deleted", 0))
    return Result(count, tuple(map(from_pair, pairs)), message.get("more", False))


def from_reply(method, message):
    revision = int(message["header"]["revision"])
    if method == "Txn":
        results = tuple(from_result(it) for response in message.get("responses", ()) for it in response.values())
        return Reply(revision, results, message.get("succeeded", False))
    return Reply(revision, (from_result(message),) if method in OPERATION_FIELDS else ())


def from_error(code, text):
    if "required revision has been compacted" in text:
        return Failure(Cause.COMPACTED, text)
    if "requested lease not found" in text:
        return Failure(Cause.NO_LEASE, text)
    return Failure(Cause.UNKNOWN if code in AMBIGUOUS_CODES else Cause.UNEXPECTED, f"code {code}: {text}")


def from_watch_response(message, events):
    is_part = message.get("fragment", False)
    # A client joins the fragments before it reads the header.
    header = None if is_part else int(message["header"].get("revision", 0))
    return Response(
        int(message.get("watch_id", 0)), header, time.monotonic(), tuple(events), is_part,
        created=message.get("created", False), canceled=message.get("canceled", False),
        compact_revision=int(message.get("compact_revision", 0)), reason=message.get("cancel_reason", ""),
    )
