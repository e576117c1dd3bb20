#!/usr/bin/env python3
"""Lets etcd 3.6 and 3.7 write the `hex` of each frame in their golden files again. Needs Go.

To add a frame, add its `kind` and `message`, and run this. A session whose bytes change gets the
versions of the new encoder. No Go peer exists for 3.4, so golden-vectors.json stays as it is.
"""
import json
import os
import subprocess
import tempfile
from pathlib import Path

VECTORS = Path(__file__).resolve().parent
FLAGS = {"3.6": ["-modfile=etcd-3.6.mod", "-tags=etcd36"], "3.7": []}


def regenerate(path, peer):
    version = json.loads(subprocess.check_output([peer, "version"]))
    sessions = json.loads(path.read_text())
    for session in sessions:
        encode = [peer, "encode", "--stream", session["stream"]]
        lines, start = "", 0
        for frame in session["frames"]:
            # A frame depends on those before it, so the peer encodes the session up to here.
            lines += json.dumps(frame["message"]) + "\n"
            stream = subprocess.check_output(encode, input=lines.encode())
            written, start = stream[start:].hex(), len(stream)
            if frame.get("hex") != written:
                frame["hex"] = written
                session["encoder"] = f"etcd v{version['etcd']} codec, raft {version['raft']}"
    text = json.dumps(sessions, indent=1)
    # Go wrote the files first, and escapes these characters.
    path.write_text(text.translate({ord(it): f"\\u{ord(it):04x}" for it in "<>&"}))


with tempfile.TemporaryDirectory() as folder:
    for release, flags in FLAGS.items():
        program = f"{folder}/peer-{release}"
        subprocess.check_call(
            ["go", "build", "-trimpath", "-buildvcs=false", *flags, "-o", program, "./cmd/peer"],
            cwd=VECTORS / "../../perf/peers/go",
            env=os.environ | {"CGO_ENABLED": "0", "GOTOOLCHAIN": "local"},
        )
        regenerate(VECTORS / f"golden-vectors-{release}.json", program)
