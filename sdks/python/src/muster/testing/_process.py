"""The `muster test-server` process and its control endpoint."""

from __future__ import annotations

import http.client
import json
import os
import shutil
import subprocess
import tempfile
import threading
from collections.abc import Mapping, Sequence
from typing import Any
from urllib.parse import urlsplit

from .._errors import MusterError

START_SECONDS = 60
_STOP_SECONDS = 5


class ServerError(MusterError):
    """The test server did not start, or a control call failed. `code` is the server's error code, if any."""

    def __init__(self, message: str, code: str = "") -> None:
        super().__init__(message)
        self.code = code


def _find_binary() -> str:
    configured = os.environ.get("MUSTER_BIN")
    if found := shutil.which(configured or "muster"):
        return found
    if configured:
        raise ServerError(f"MUSTER_BIN is {configured!r}, which is not an executable file")
    raise ServerError("the muster binary is not on the PATH; install it, or set MUSTER_BIN to its location")


class ServerProcess:
    def __init__(self, arguments: Sequence[str]) -> None:
        command = [_find_binary(), "test-server", *arguments]
        # The application's connection settings are meant for another cluster.
        environment = {name: value for name, value in os.environ.items() if not name.startswith("MUSTER_")}
        self._log = tempfile.TemporaryFile("a+", errors="replace")  # noqa: SIM115
        self._data: str | None = None
        try:
            self._process = subprocess.Popen(
                command, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=self._log
            )
        except OSError as error:
            self._log.close()
            raise ServerError(f"cannot start {command[0]}: {error}") from None
        try:
            announcement = self._read_announcement(command[0])
        except BaseException:
            self.stop()
            raise
        self.address: str = announcement["address"]
        self._control = urlsplit(announcement["control"]).netloc
        self._data = announcement["data"]

    def _read_announcement(self, binary: str) -> Any:
        assert self._process.stdout
        timer = threading.Timer(START_SECONDS, self._process.kill)
        timer.start()
        try:
            return json.loads(self._process.stdout.readline())
        except ValueError:
            problem = self.log() or f"it printed no address within {START_SECONDS} s"
            raise ServerError(f"`{binary} test-server` did not start: {problem}") from None
        finally:
            timer.cancel()

    def log(self) -> str:
        self._log.seek(0)
        return self._log.read().strip()

    def call(self, method: str, path: str, body: Mapping[str, object] | None, timeout: float) -> Any:
        # Unlike urllib, http.client ignores the proxy settings in the environment.
        connection = http.client.HTTPConnection(self._control, timeout=timeout)
        try:
            content = None if body is None else json.dumps(body)
            connection.request(method, path, content, {"Content-Type": "application/json"})
            result = json.load(connection.getresponse())
        except (OSError, ValueError, http.client.HTTPException) as error:
            raise ServerError(f"the test server did not respond to {path}: {error}\n{self.log()}".strip()) from None
        finally:
            connection.close()
        if "error" in result:
            raise ServerError(result["error"]["message"], result["error"]["code"])
        return result

    def stop(self) -> None:
        with self._process, self._log:
            self._process.terminate()
            try:
                self._process.wait(_STOP_SECONDS)
            except subprocess.TimeoutExpired:
                self._process.kill()
        if self._data:
            # A server that was killed leaves its data behind.
            shutil.rmtree(self._data, ignore_errors=True)
