"""Three real nodes with a slow network between them, or slow disks."""

import contextlib
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from muster_harness import Cluster

HERE = Path(__file__).parent


@contextlib.contextmanager
def slow_cluster(binary: str, proxy_binary: str, delay_ms: int, sync_ms: float) -> Iterator[Cluster]:
    """Adds `delay_ms` each way between the nodes, and `sync_ms` to every sync. Clients connect without a delay."""
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="muster-latency-")))
        wrapper = []
        if sync_ms:
            shim = directory / "sync.so"
            subprocess.run(["cc", "-shared", "-fPIC", "-o", shim, HERE / "../shims/sync.c", "-ldl"], check=True)
            wrapper = ["env", f"LD_PRELOAD={shim}", f"SYNC_DELAY={round(sync_ms * 1000)}"]
        cluster = Cluster(directory, 3, listeners=("metrics", "sqs"), wrapper=wrapper, binary=binary)
        peers = cluster.ports["peer"]
        command = [proxy_binary, "bench", "--delay-proxy", str(delay_ms), *map(str, peers.values())]
        proxy = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE))
        stack.callback(proxy.kill)
        assert proxy.stdout
        with (directory / "cluster.toml").open("a") as config:
            config.write("[dial]\n")
            config.writelines(f'{node} = "127.0.0.1:{int(proxy.stdout.readline())}"\n' for node in peers)
        stack.enter_context(cluster).wait_until_ready()
        yield cluster
