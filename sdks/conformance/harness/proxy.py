"""Runs the configurations in packaging/proxies, with other addresses and paths."""

import contextlib
import grp
import os
import pwd
import signal
from collections.abc import Iterator
from pathlib import Path

import psutil

from muster_harness import Process, environment, eventually, free_port, is_listening, run_cli

from .deployment import Deployment, Endpoint

_SHIPPED = Path(__file__).parents[3] / "packaging" / "proxies"


class Proxy:
    """Its certificate has a separate CA, so that no client can bypass it by discovering the nodes."""

    file: str
    command: tuple[str, ...]
    reload_signal: signal.Signals

    def __init__(self, cluster: Deployment) -> None:
        self._cluster = cluster
        self._directory = cluster.directory / "proxy"
        self._directory.mkdir()
        run_cli(self._directory, "tls", "init")
        run_cli(self._directory, "tls", "issue", 1, "--host", "127.0.0.1")
        tls = self._directory / "tls"
        (self._directory / "proxy.pem").write_text((tls / "node-1.pem").read_text() + (tls / "node-1.key").read_text())
        self.api, self.sqs = (Endpoint(free_port(), tls / "ca.pem", cluster.api.key) for _ in range(2))
        (self._directory / self.file).write_text(self._configure())

    def _configure(self) -> str:
        text = "".join(map(self._substitute, (_SHIPPED / self.file).read_text().splitlines(keepends=True)))
        assert "10.0.0." not in text and "0.0.0.0" not in text, text
        return text

    def _substitute(self, line: str) -> str:
        replacements = {
            "0.0.0.0:443": f"127.0.0.1:{self.api.port}",
            "0.0.0.0:8443": f"127.0.0.1:{self.sqs.port}",
            "/etc/muster-proxy/ca.pem": str(self._cluster.ca),
            "/etc/nginx/conf.d/*.conf": f"{self._directory}/included.conf",
            **dict.fromkeys((" /run/", " /etc/muster-proxy/", " /var/log/nginx/"), f" {self._directory}/"),
        }
        ports = self._cluster.ports
        for node in self._cluster.ids:
            if f"10.0.0.{node}:" in line:
                replacements[f"10.0.0.{node}:7001"] = f"127.0.0.1:{ports['api'][node]}"
                replacements[f"10.0.0.{node}:7401"] = f"127.0.0.1:{ports['sqs'][node]}"
                replacements["port 7201"] = f"port {ports['metrics'][node]}"
        for old, new in replacements.items():
            line = line.replace(old, new)
        return line

    def __enter__(self) -> "Proxy":
        self._master = Process(
            [*self.command, self._directory / self.file],
            self._directory / "output.log",
            env=environment(PROXY_USER=pwd.getpwuid(os.getuid())[0], PROXY_GROUP=grp.getgrgid(os.getgid())[0]),
            start_new_session=True,
        )
        eventually(lambda: is_listening(self.api.port) or self._master.process.poll(), "the proxy listens")
        self._master.assert_running()
        return self

    def __exit__(self, *_: object) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self._master.process.pid, signal.SIGKILL)
        self._master.close()

    @contextlib.contextmanager
    def killed(self) -> Iterator[None]:
        self.__exit__()
        eventually(lambda: not is_listening(self.api.port), "the proxy is down")
        yield
        self.__enter__()

    def reload(self) -> None:
        """Reloads the configuration, and waits until the old processes have closed their connections and exited."""
        old = eventually(psutil.Process(self._master.process.pid).children, "the proxy has started its processes")
        self._master.process.send_signal(self.reload_signal)
        eventually(lambda: not any(process.is_running() for process in old), "the proxy's old processes have exited")


class HAProxy(Proxy):
    file = "haproxy.cfg"
    command = ("haproxy", "-W", "-db", "-f")
    reload_signal = signal.SIGUSR2


class Nginx(Proxy):
    file = "nginx.conf"
    command = ("nginx", "-e", "stderr", "-g", "daemon off;", "-c")
    reload_signal = signal.SIGHUP

    def __init__(self, cluster: Deployment) -> None:
        super().__init__(cluster)
        # These paths are compiled in, and exist only if the package is installed.
        modules = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
        paths = (f"{module}_temp_path {self._directory / module};\n" for module in modules)
        (self._directory / "included.conf").write_text("".join(paths))


class DefaultNginx(Nginx):
    """A plain `grpc_pass`, which ends a stream after 60 seconds of silence or 1 MiB of requests."""

    def _configure(self) -> str:
        return f"""
            pid {self._directory}/nginx.pid;
            error_log stderr;
            events {{}}
            http {{
                include included.conf;
                access_log off;
                ssl_certificate proxy.pem;
                ssl_certificate_key proxy.pem;
                ssl_protocols TLSv1.3;
                grpc_ssl_protocols TLSv1.3;
                server {{
                    listen 127.0.0.1:{self.api.port} ssl http2;
                    location / {{ grpc_pass grpcs://127.0.0.1:{self._cluster.api.port}; }}
                }}
            }}
        """
