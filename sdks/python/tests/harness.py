"""Starts real nodes and workers on loopback ports."""

import contextlib
import json
import os
import random
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

TESTS = Path(__file__).parent
SOURCE = TESTS.parent / "src"
# Only a failing test waits this long.
TIMEOUT = 90


def eventually(condition):
    deadline = time.monotonic() + TIMEOUT
    while not (value := condition()):
        assert time.monotonic() < deadline, "the condition did not become true"
        time.sleep(0.02)
    return value


def free_ports(count):
    """Chooses ports below the ephemeral range, so that no outgoing connection takes one before its node starts."""
    ports = []
    for port in random.sample(range(20_000, 32_000), 1_000):
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
            ports.append(port)
        if len(ports) == count:
            break
    return ports


def is_alive(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except (FileNotFoundError, ProcessLookupError):
        return False


def started(directory, count=1):
    """Waits until this many handlers have started, and returns their process ids in that order."""
    eventually(lambda: len(list(directory.glob("started-*"))) >= count)
    return [int(file.read_text()) for file in sorted(directory.glob("started-*"), key=lambda file: int(file.name[8:]))]


def outcomes(handle):
    return [attempt.outcome for attempt in handle.get().history]


def environment(**variables):
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("MUSTER_")}
    return {**inherited, "PYTHONPATH": f"{SOURCE}{os.pathsep}{TESTS}", **variables}


def run_cli(directory, *arguments, **variables):
    result = subprocess.run(
        [os.environ["MUSTER_BIN"], *map(str, arguments)],
        cwd=directory,
        env=environment(XDG_CONFIG_HOME=str(directory), **variables),
        capture_output=True,
        text=True,
        timeout=2 * TIMEOUT,
    )
    assert result.returncode == 0, result.stderr
    return result.stdout


class Cluster:
    def __init__(self, directory, size, settings="", scheme="http", arguments=()):
        self.directory, self.arguments = directory, arguments
        ports = iter(free_ports(3 * size))
        self.addresses, self.nodes = {}, {}
        config = f'cluster = "python"\n{settings}\n'
        for node in range(1, size + 1):
            api, peer, metrics = (f"127.0.0.1:{next(ports)}" for _ in range(3))
            config += (
                f'[[node]]\nid = {node}\napi = "{api}"\npeer = "{peer}"\nmetrics = "{metrics}"\ndata = "n{node}"\n'
            )
            self.addresses[node] = f"{scheme}://{api}"
        (directory / "cluster.toml").write_text(config)
        self.address = ",".join(self.addresses.values())

    def __enter__(self):
        for node in self.addresses:
            self.start(node)
        return self

    def __exit__(self, *_):
        for node in self.nodes:
            self.kill(node)

    def start(self, node):
        with (self.directory / f"node-{node}.log").open("a") as log:
            command = [os.environ["MUSTER_BIN"], "server", "--node", str(node), *self.arguments]
            self.nodes[node] = subprocess.Popen(command, cwd=self.directory, env=environment(), stdout=log, stderr=log)

        def listening():
            assert self.nodes[node].poll() is None, (self.directory / f"node-{node}.log").read_text()
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", int(self.addresses[node].rpartition(":")[2]))) == 0

        eventually(listening)

    def kill(self, node):
        self.nodes[node].kill()
        self.nodes[node].wait()

    def cli(self, *arguments, **variables):
        return run_cli(self.directory, *arguments, "--timeout", f"{TIMEOUT}s", MUSTER_ADDRESS=self.address, **variables)

    def json(self, *arguments):
        return json.loads(self.cli(*arguments, "--output", "json"))


class WorkerProcess:
    def __init__(self, directory, *arguments, target="jobs:app", python=sys.executable, program=None, **variables):
        self._log = directory / f"worker-{time.monotonic_ns()}.log"
        with self._log.open("w") as log:
            command = [python, *(program or ["-m", "muster", "work", target]), *arguments]
            self.process = subprocess.Popen(
                command, cwd=directory, env=environment(**variables), stdout=log, stderr=log
            )

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()
        print(self.log())

    def log(self):
        return self._log.read_text()

    def wait_for_log(self, text, count=1):
        def logged():
            running = self.process.poll() is None
            found = self.log().count(text) >= count
            assert found or running, self.log()
            return found

        eventually(logged)

    def terminate(self):
        self.process.send_signal(signal.SIGTERM)

    def wait(self):
        return self.process.wait(TIMEOUT)
