"""Runs a copy of the scripts in a small repository, on a PATH that has only the basic utilities."""

import shutil
import signal
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
UTILITIES = "awk bash cat cksum cut date dirname env getconf git grep head ls mkdir paste rm sed sort touch tr wc xargs"


class Checkout:
    def __init__(self, directory):
        self.root, self.bin = directory / "a checkout", directory / "bin"
        shutil.copytree(ROOT / "scripts", self.root / "scripts")
        shutil.copy(ROOT / "Cargo.lock", self.root)
        self.bin.mkdir()
        for name in UTILITIES.split():
            (self.bin / name).symlink_to(shutil.which(name))
        self.program("timeout", 'shift 2; exec "$@"')
        self.program("id", "echo 1000")
        self.program("uname", "echo Linux")
        self.env = {"PATH": str(self.bin), "HOME": str(directory)}

    def program(self, name, body=""):
        (self.bin / name).write_text(f"#!/bin/sh\n{body}\n")
        (self.bin / name).chmod(0o755)

    def write(self, name, text):
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_text(text)

    def run(self, *command, status=0, **env):
        done = subprocess.run(
            command,
            cwd=self.root,
            env=self.env | env,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=120,
            start_new_session=True,
            # A shell's background job ignores Ctrl-C, and its children would inherit that.
            preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),
        )
        assert done.returncode == status, done.stdout
        return done.stdout


@pytest.fixture
def checkout(tmp_path):
    return Checkout(tmp_path)
