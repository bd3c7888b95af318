"""Patroni (etcd3 over the JSON gateway) with two PostgreSQL instances on loopback: bootstrap, replica, failover when the
primary and its Patroni are killed, the old primary's return, a planned switchover. Argument 1: the folder that pip
installed Patroni into. Run as root: everything it starts runs as postgres.

$KIT_HOSTS: all members of the store, in place of the endpoint. $KIT_DIES_WITH_PRIMARY: the process id of a member that
is killed together with the first primary."""
import base64, http.client, json, os, pwd, re, shutil, signal, subprocess, sys, tempfile, time
from collections import Counter
from tests.etcd.lib.canon import Canon, args
from tests.harness.checks import CheckError
from tests.harness.ports import Port
from tests.harness.waiting import TIMEOUT_S, wait_for

C = Canon()
HOST, PORT, USER, PW = args()
PGBIN = sorted(os.path.join("/usr/lib/postgresql", v, "bin") for v in os.listdir("/usr/lib/postgresql"))[-1]
DIR = tempfile.mkdtemp(prefix="kit-patroni-")
LIB = shutil.copytree(sys.argv[1], f"{DIR}/lib")  # postgres cannot read a cache in a home directory.
OWNER = pwd.getpwnam("postgres")
NS, SCOPE = "/kit/patroni/", "kit"
# Patroni's defaults. It divides the timeout among the members, so a shorter one would test the machine's speed.
TTL, RETRY_TIMEOUT = 30, 10
# Patroni also logs a traceback whenever PostgreSQL is slow or down, which says nothing about the store.
STORE_TRACEBACK = r'File ".*/patroni/dcs/|Unexpected exception'


class Node:
    def __init__(s, name):
        s.ports = Port(), Port()
        s.name, s.pg, s.rest, s.p = name, s.ports[0].number, s.ports[1].number, None
        s.cfg = f"{DIR}/{name}.yml"
        auth = f"\n  username: {json.dumps(USER)}\n  password: {json.dumps(PW)}" if USER else ""
        open(s.cfg, "w").write(f"""
scope: {SCOPE}
namespace: {NS}
name: {name}
restapi: {{listen: 127.0.0.1:{s.rest}, connect_address: 127.0.0.1:{s.rest}}}
etcd3:
  hosts: {os.environ.get("KIT_HOSTS", f"{HOST}:{PORT}")}{auth}
bootstrap:
  dcs: {{ttl: {TTL}, loop_wait: 2, retry_timeout: {RETRY_TIMEOUT}, maximum_lag_on_failover: 1048576, postgresql: {{use_pg_rewind: true, parameters: {{shared_buffers: 16MB, fsync: 'off'}}}}}}
  initdb: [{{encoding: UTF8}}, data-checksums, no-sync]
postgresql:
  listen: 127.0.0.1:{s.pg}
  connect_address: 127.0.0.1:{s.pg}
  data_dir: {DIR}/{name}
  bin_dir: {PGBIN}
  pgpass: {DIR}/{name}.pgpass
  authentication:
    superuser: {{username: postgres, password: kit}}
    replication: {{username: replicator, password: kit}}
    rewind: {{username: rewind_user, password: kit}}
  parameters: {{unix_socket_directories: {DIR}}}
  pg_hba: [local all all trust, host all all 127.0.0.1/32 md5, host replication replicator 127.0.0.1/32 md5]
""")
        os.chown(s.cfg, OWNER.pw_uid, OWNER.pw_gid)

    def start(s):
        log = open(f"{DIR}/{s.name}.log", "a")
        s.p = subprocess.Popen(["/usr/bin/python3", "-m", "patroni", s.cfg], stdout=log, stderr=log, user=OWNER.pw_uid, group=OWNER.pw_gid, extra_groups=[], cwd=DIR,
                               env={"PATH": f"{PGBIN}:/usr/bin:/bin", "HOME": DIR, "LANG": "C.UTF-8", "PYTHONUNBUFFERED": "1", "PYTHONPATH": LIB})

    def role(s):
        try:
            c = http.client.HTTPConnection("127.0.0.1", s.rest, timeout=TIMEOUT_S); c.request("GET", "/patroni")
            j = json.loads(c.getresponse().read())
            return "primary" if j["state"] == "running" and j["role"] in ("primary", "master") else f"{j['role']} {j['state']}"
        except OSError:
            return "unreachable"

    def sql(s, q):
        return subprocess.run([f"{PGBIN}/psql", "-XAtq", f"host=127.0.0.1 port={s.pg} user=postgres password=kit dbname=postgres connect_timeout={TIMEOUT_S}", "-c", q],
                              capture_output=True, text=True).stdout.strip()

    def streams_to(s, replica):
        """Checks the name, because pg_basebackup streams too, before the replica has started."""
        return s.sql("select application_name from pg_stat_replication where state='streaming'") == replica.name

    def switch_over_to(s, candidate):
        """Returns None if Patroni has not begun, because the candidate's API was too slow."""
        c = http.client.HTTPConnection("127.0.0.1", s.rest, timeout=TIMEOUT_S)
        c.request("POST", "/switchover", json.dumps({"leader": s.name, "candidate": candidate.name}))
        r = c.getresponse()
        response = f"{r.status} {r.read().decode()}"
        return None if "no good candidates" in response else response

    def log_records(s):
        """A record begins with its date, and includes the tracebacks that follow it."""
        return re.split(r"(?m)^(?=\d{4}-\d\d-\d\d )", open(f"{DIR}/{s.name}.log").read())

    def kill(s):
        """The whole node dies: Patroni first, then PostgreSQL, both without a chance to say anything."""
        s.p.send_signal(signal.SIGKILL); s.p.wait()
        try:
            os.kill(int(open(f"{DIR}/{s.name}/postmaster.pid").readline()), signal.SIGKILL)
        except (OSError, ValueError):
            pass


def gw(path, body):
    c = http.client.HTTPConnection(HOST, PORT, timeout=TIMEOUT_S)
    h = {}
    if USER:
        c.request("POST", "/v3/auth/authenticate", json.dumps({"name": USER, "password": PW})); h["Authorization"] = json.loads(c.getresponse().read())["token"]
    c.request("POST", path, json.dumps(body), h)
    return json.loads(c.getresponse().read())


b = lambda s: base64.b64encode(s.encode()).decode()
ALL = {"key": b(NS), "range_end": b(NS[:-1] + "0")}


def keys():
    return {base64.b64decode(k["key"]).decode()[len(NS) + len(SCOPE) + 1:]: k for k in gw("/v3/kv/range", ALL).get("kvs", [])}


def summarize(record):
    """Returns the first line of a log record, without its date and time, and its last line."""
    lines = record.strip().splitlines()
    message = lines[0].split(" ", 2)[-1]
    return f"{message} ... {lines[-1]}"


def wait(label, f):
    t = time.time()
    try:
        wait_for(label, f, interval_s=0.5)
        C.line(f"{label}: yes"); return time.time() - t
    except CheckError as error:
        C.line(f"{label}: NO: {error}")
    for n in (n for n in nodes if n.p):
        print(f"-- {n.name} {n.role()}", open(f"{DIR}/{n.name}.log").read()[-1500:], file=sys.stderr)
    raise SystemExit(1)


os.chmod(DIR, 0o755); os.chown(DIR, OWNER.pw_uid, OWNER.pw_gid)
one, two = nodes = Node("one"), Node("two")
try:
    C.line("## patroni and postgresql")
    gw("/v3/kv/deleterange", ALL)
    one.start(); wait("one bootstraps and is primary", lambda: one.role() == "primary")
    two.start(); wait("two is a streaming replica", lambda: one.streams_to(two))
    wait("two's member key", lambda: "members/two" in keys())
    k = keys()
    C.line(f"keys {sorted(k)}; leader is {base64.b64decode(k['leader']['value']).decode()}; leased {sorted(n for n, x in k.items() if int(x.get('lease', 0)))}")
    one.sql("create table t(x int)"); one.sql("insert into t values (1)")
    wait("the row is on two", lambda: two.sql("select x from t") == "1")
    wait("two says that it is running", lambda: two.role() == "replica running")
    wait_for("two to publish its state", lambda: json.loads(base64.b64decode(keys()["members/two"]["value"]))["state"] == "running", interval_s=0.5)
    c = http.client.HTTPConnection("127.0.0.1", one.rest, timeout=TIMEOUT_S)
    c.request("PATCH", "/config", json.dumps({"postgresql": {"parameters": {"work_mem": "5MB"}}})); c.getresponse().read()
    wait("a change of configuration reaches both", lambda: one.sql("show work_mem") == "5MB" and two.sql("show work_mem") == "5MB")
    failures = STORE_TRACEBACK + "|watchprefix failed|KVCache.run"
    earliest = time.time() + int(gw("/v3/lease/timetolive", {"ID": keys()["leader"]["lease"]})["TTL"])
    if member := os.environ.get("KIT_DIES_WITH_PRIMARY"):
        os.kill(int(member), signal.SIGKILL)
        failures = STORE_TRACEBACK  # A watch on that member fails.
    one.kill()
    took = wait("two takes over after one was killed", lambda: two.role() == "primary")
    print(f"the takeover took {took:.1f} s, and ended {time.time() - earliest:.1f} s after the TTL", file=sys.stderr)
    C.line(f"no sooner than the lease allows and within ttl + 15 s: {time.time() >= earliest and took < TTL + 15}")
    C.line(f"leader is {base64.b64decode(keys()['leader']['value']).decode()}, row kept {two.sql('select x from t')}, writes {two.sql('insert into t values (2) returning x')}")
    one.start(); wait("one comes back as a streaming replica", lambda: two.streams_to(one))
    wait("with both rows", lambda: one.sql("select count(*) from t") == "2")
    C.line("switchover: " + wait_for("a candidate for the switchover", lambda: two.switch_over_to(one), interval_s=0.5))
    wait("one is primary again", lambda: one.role() == "primary")
    wait("two follows", lambda: one.streams_to(two))
    # The replica stops first, or it could take the key that the primary gives up.
    for n in (two, one):
        n.p.terminate()
        n.p.wait(timeout=120)
    C.line(f"orderly stop gives up the leader key: {'leader' not in keys()}")
    bad = [r for n in nodes for r in n.log_records() if re.search(failures, r)]
    C.line(f"watch failures and tracebacks logged: {len(bad)}")
    for summary, count in Counter(map(summarize, bad)).items():
        C.line(f"{count} times: {summary}")
    sys.stderr.writelines(bad)
    gw("/v3/kv/deleterange", ALL)
finally:
    for n in nodes:
        if n.p and n.p.poll() is None:
            n.p.terminate()
            try:
                n.p.wait(timeout=20)
            except subprocess.TimeoutExpired:
                n.p.kill()
        try:
            os.kill(int(open(f"{DIR}/{n.name}/postmaster.pid").readline()), signal.SIGKILL)
        except (OSError, ValueError):
            pass
    if not os.environ.get("KIT_KEEP"):
        shutil.rmtree(DIR, ignore_errors=True)
