"""The command line of a member of etcd, which `chainfire etcd` accepts too.

Flags are a dictionary whose keys have underscores in place of hyphens.
"""

from collections.abc import Mapping

Flags = dict[str, object]


def client_flags(url: str, listen_url: str = "") -> Flags:
    return {"advertise_client_urls": url, "listen_client_urls": listen_url or url}


def peer_flags(url: str, listen_url: str = "") -> Flags:
    return {"initial_advertise_peer_urls": url, "listen_peer_urls": listen_url or url}


def initial_cluster(peer_urls: Mapping[str, str]) -> str:
    return ",".join(f"{name}={url}" for name, url in peer_urls.items())


def member_flags(name: str, data: object, client: str, peer: str) -> Flags:
    """The only member of a cluster, without TLS. The addresses are HOST:PORT."""
    return {
        "name": name,
        "data_dir": data,
        "initial_cluster": initial_cluster({name: f"http://{peer}"}),
        **client_flags(f"http://{client}"),
        **peer_flags(f"http://{peer}"),
    }


def arguments(flags: Mapping[str, object]) -> list[str]:
    """A flag whose value is None is left out."""
    return [f"--{name.replace('_', '-')}={it}" for name, it in flags.items() if it is not None]
