"""Watches keys with OpenStack's etcd3gw, which parses each HTTP chunk as one response.

Usage: etcd3gw_watch.py HOST PORT
"""

import queue
import sys

import etcd3gw
from etcd3gw.watch import Watcher

# etcd3gw reports no error if it cannot parse a chunk. The events just stay away.
WAIT_SECONDS = 60


def check(client: etcd3gw.Etcd3Client, prefix: str, values: list[str]) -> None:
    """Puts the values before a watch begins, and again while it runs."""
    for number, value in enumerate(values):
        client.put(f"{prefix}/{number}", value)
    events: queue.Queue[dict] = queue.Queue()
    start = int(client.get(f"{prefix}/0", metadata=True)[0][1]["mod_revision"])
    # "0" is the byte after "/".
    range_end = f"{prefix}0"
    watcher = Watcher(
        client,
        prefix,
        events.put,
        range_end=range_end,
        start_revision=start,
        prev_kv=True,
    )
    try:
        for number, value in enumerate(values):
            client.put(f"{prefix}/{number}", value)
        for count, value in enumerate(values * 2):
            try:
                event = events.get(timeout=WAIT_SECONDS)
            except queue.Empty:
                sys.exit(f"{prefix}: etcd3gw got {count} of {2 * len(values)} events")
            if event["kv"]["value"].decode() != value:
                sys.exit(f"{prefix}: event {count} has another value")
    finally:
        watcher.stop()
    print(f"{prefix}: etcd3gw got all {2 * len(values)} events")


def main() -> None:
    client = etcd3gw.client(host=sys.argv[1], port=int(sys.argv[2]), api_path="/v3/")
    client.session.trust_env = False
    check(client, "short", [str(number) for number in range(150)])
    check(client, "long", [letter * 1_400_000 for letter in "ab"])


if __name__ == "__main__":
    main()
