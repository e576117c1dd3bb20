#!/usr/bin/env python3
"""Lets etcd's own code write the vectors again. Only the recordings (*.txt) stay as they are.

Needs Go, and the sources of etcd 3.4.23 from Debian 12: `apt-get install golang-etcd-server-dev`.
Set ETCD_3_4_GOPATH if they are not in /usr/share/gocode.

To add a frame, add its `kind` and `message`, and run this. To add a protobuf message, add its `name`
and `fields`. A session of 3.6 or 3.7 whose bytes change gets the versions of the new encoder.
"""
import base64
import contextlib
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

JsonObject = dict[str, Any]

VECTORS = Path(__file__).resolve().parent
PEERS = VECTORS.parents[1] / "perf/peers"
GOPATH = Path(os.environ.get("ETCD_3_4_GOPATH", "/usr/share/gocode")).resolve()
# The folder, the flags and the variables with which Go finds each release.
RELEASES = {
    "2.0": (PEERS / "etcd-2", ["-modfile=etcd-2.0.mod"], {}),
    "2.2": (PEERS / "etcd-2", [], {}),
    "3.4": (VECTORS, [], {"GO111MODULE": "off", "GOPATH": str(GOPATH)}),
    "3.6": (PEERS / "go", ["-modfile=etcd-3.6.mod", "-tags=etcd36"], {}),
    "3.7": (PEERS / "go", [], {}),
}
# The entries of `messages` in src/codec/msgapp/tests.rs. etcd 2 writes no other field.
APPENDS: list[JsonObject] = [
    {"entries": [{"term": 5, "index": 11, "data": b"put".hex()}]},
    {"entries": []},
    {"entries": [{"type": 1, "term": 5, "index": 12, "data": b"a".hex()}, {"term": 5, "index": 13}]},
]


@contextlib.contextmanager
def built(release: str, *sources: str | Path) -> Iterator[str]:
    """Yields the path of a temporary Go program."""
    cwd, flags, variables = RELEASES[release]
    with tempfile.TemporaryDirectory() as folder:
        subprocess.check_call(
            ["go", "build", "-trimpath", "-buildvcs=false", *flags, "-o", f"{folder}/program", *sources],
            cwd=cwd,
            env=os.environ | {"CGO_ENABLED": "0", "GOTOOLCHAIN": "local"} | variables,
        )
        yield f"{folder}/program"


def encoder(release: str, source: str) -> contextlib.AbstractContextManager[str]:
    return built(release, VECTORS / "encoders/main.go", VECTORS / "encoders" / source)


@contextlib.contextmanager
def edited(name: str) -> Iterator[list[JsonObject]]:
    """Yields the contents of a JSON file, and then writes them back."""
    contents = json.loads((VECTORS / name).read_text())
    yield contents
    text = json.dumps(contents, indent=1)
    # Go wrote the files first, and escapes these characters.
    (VECTORS / name).write_text(text.translate({ord(it): f"\\u{ord(it):04x}" for it in "<>&"}))


def with_base64(fields: JsonObject) -> JsonObject:
    """Converts the bytes of one JSON object from hex to base64, which Go expects."""
    keys = filter(fields.get, ["data", "context"])
    return fields | {key: base64.b64encode(bytes.fromhex(fields[key])).decode() for key in keys}


def encode(program: str, kind: str, values: list[JsonObject]) -> list[str]:
    """Returns the hex of each value. `kind` is a stream or a protobuf type."""
    lines = "\n".join(map(json.dumps, json.loads(json.dumps(values), object_hook=with_base64)))
    return subprocess.check_output([program, kind], input=lines, text=True).splitlines()


def write_protobuf(program: str, key: str) -> None:
    with edited("pb-vectors.json") as vectors:
        for vector in vectors:
            [vector[key]] = encode(program, vector["name"].partition("{")[0], [vector["fields"]])


def write_etcd_2(release: str, messages: list[JsonObject]) -> None:
    with encoder(release, f"etcd-{release}.go") as program:
        stream = bytes.fromhex("".join(encode(program, "msgapp", messages)))
    (VECTORS / f"msgapp-{release}.bin").write_bytes(stream)


def write_etcd_3_4() -> None:
    sources = GOPATH / "src/go.etcd.io/etcd"
    if not (sources / "etcdserver").is_dir():
        sys.exit(f"etcd 3.4 is not in {sources}, so its vectors are unchanged.\n\n{__doc__}")
    with encoder("3.4", "etcd-3.4.go") as program, edited("golden-vectors.json") as sessions:
        write_protobuf(program, "gogo_3_4")
        for session in sessions:
            messages = [frame["message"] for frame in session["frames"]]
            for frame, written in zip(session["frames"], encode(program, session["stream"], messages), strict=True):
                frame["hex"] = written


def write_with_peer(release: str, protobuf_key: str) -> None:
    with encoder(release, "raftpb.go") as program:
        write_protobuf(program, protobuf_key)
    with built(release, "./cmd/peer") as peer, edited(f"golden-vectors-{release}.json") as sessions:
        version = json.loads(subprocess.check_output([peer, "version"]))
        for session in sessions:
            command = [peer, "encode", "--stream", session["stream"]]
            lines, start = "", 0
            for frame in session["frames"]:
                # A frame depends on those before it, so the peer encodes the session up to here.
                lines += json.dumps(frame["message"]) + "\n"
                stream = subprocess.check_output(command, input=lines.encode())
                written, start = stream[start:].hex(), len(stream)
                if frame.get("hex") != written:
                    frame["hex"] = written
                    session["encoder"] = f"etcd v{version['etcd']} codec, raft {version['raft']}"


def write_proxy_choices() -> None:
    with built("3.7", VECTORS / "proxy-choices.go") as program:
        (VECTORS / "proxy-choices.jsonl").write_bytes(subprocess.check_output([program]))


write_etcd_2("2.0", APPENDS)
write_etcd_2("2.2", APPENDS + 2 * [{"type": "MsgHeartbeat"}])
write_with_peer("3.6", "gogo_3_6")
write_with_peer("3.7", "protobuf_3_7")
write_proxy_choices()
write_etcd_3_4()
