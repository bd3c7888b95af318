"""Stacks that `perf script` printed, as a tree of what spent how much time.

Only frames that say something stay: those of chainfire and of the libraries that it is made of, and for
the kernel the call by which it was entered. The machinery between them, such as futures and closures, goes.
"""

import re

# A library by the beginning of its symbols, and the kind it is drawn as.
LIBRARIES = {
    "chainfire": "own", "openraft": "consensus", "tarpc": "rpc", "mdb_": "library", "mi_": "library",
    "_mi_": "library", "ring_core": "library", "sha2": "library", "rustls": "library",
    "__memmove": "library",
}

# What the threads of a node are called there, and here.
THREADS = {
    "tokio-rt-worker": "requests, consensus and apply", "chainfire-log": "log writer",
    "state-flusher": "flusher", "audit": "audit log", "log-segments": "log segments",
}


class Frame:
    """What one function, or one part, spent with all that it called."""

    def __init__(self, name, kind):
        self.name, self.kind = name, kind
        self.samples = 0
        self.called = {}

    def call(self, name, kind):
        return self.called.setdefault(name, Frame(name, kind))


def without_generics(symbol):
    """`<a::B<C> as d::E>::f::{{closure}}` is `a::B::f`."""
    symbol = re.sub(r"\+0x[0-9a-f]+$", "", symbol)
    if symbol.startswith("<"):
        depth, end = 0, 0
        for end, letter in enumerate(symbol):
            depth += {"<": 1, ">": -1}.get(letter, 0) if symbol[end - 1:end + 1] != "->" else 0
            if depth == 0:
                break
        symbol = symbol[1:end].split(" as ")[0] + symbol[end + 1:]
    symbol = symbol.replace("->", "")
    while "<" in symbol:
        shorter = re.sub(r"<[^<>]*>", "", symbol)
        if shorter == symbol:
            break
        symbol = shorter
    return re.sub(r"(::)?\{\{closure\}\}", "", symbol).replace("::::", "::")


def named(symbol):
    """The name and the kind of a frame that stays; none for one that goes."""
    entered = re.match(r"__x64_sys_(\w+)", symbol)
    if entered:
        return f"kernel: {entered[1]}", "kernel"
    path = without_generics(symbol)
    for beginning, kind in LIBRARIES.items():
        if path.startswith(beginning):
            return "::".join(path.split("::")[-2:]), kind
    return None


def tree(script):
    """The tree of all samples in the output of `perf script -F comm,ip,sym`."""
    root = Frame("all servers", "own")
    for sample in script.split("\n\n"):
        thread, *lines = sample.strip("\n").split("\n")
        if not lines:
            continue
        thread = thread.strip()
        frame = root.call(THREADS.get(thread, thread), "thread")
        root.samples += 1
        frame.samples += 1
        for line in reversed(lines):
            known = named(line.strip().partition(" ")[2])
            if known is None or known[0] == frame.name:
                continue
            frame = frame.call(*known)
            frame.samples += 1
            if known[1] == "kernel":
                break
    return root
