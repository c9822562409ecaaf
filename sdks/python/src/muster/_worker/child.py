"""The entry point of a handler process. It receives `NodeFrame`s and responds with `WorkerFrame`s."""

from __future__ import annotations

import contextlib
import faulthandler
import logging
import os
import signal
import sys
import threading
import traceback
from multiprocessing.connection import Connection
from typing import NoReturn

from .. import _tracing
from .._app import App
from .._logs import LogCapture
from .._proto import workers_pb2 as pb
from .board import Board
from .isolated import IsolatedRunner
from .loader import configure_logging, load_app
from .runner import Runner
from .streams import detach_from_process_manager
from .system import signal_on_parent_exit, stop_signals


def main(pipe: Connection, board: Board, isolated: bool, target: str, log_level: str, capture_logs: bool) -> NoReturn:
    # The supervisor decides when to stop. A session keeps Ctrl-C away and lets it kill subprocesses too.
    # A mere process group would be stopped as soon as a subprocess, such as ffmpeg, used the terminal.
    os.setsid()
    os.set_inheritable(pipe.fileno(), False)
    for number in stop_signals():
        signal.signal(number, _ignore_signal)
    os.register_at_fork(after_in_child=_restore_signals)
    signal_on_parent_exit(signal.SIGKILL)
    faulthandler.enable()
    detach_from_process_manager()
    status = 0
    try:
        app = load_app(target)
        configure_logging(log_level)
        if capture_logs:
            logging.getLogger().addHandler(LogCapture())
        _serve(app, pipe, board, isolated)
    except BaseException:
        traceback.print_exc()
        status = 1
    logging.shutdown()
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(OSError, ValueError):
            stream.flush()
    # Last, because an unreachable collector can block this until the supervisor kills the process.
    with contextlib.suppress(Exception):
        _tracing.flush()
    os._exit(status)


def _ignore_signal(*_: object) -> None:
    """Unlike `SIG_IGN`, this action is not inherited by the programs that a handler runs."""


def _restore_signals() -> None:
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    if signal.getsignal(signal.SIGHUP) is _ignore_signal:
        signal.signal(signal.SIGHUP, signal.SIG_DFL)


def _serve(app: App, pipe: Connection, board: Board, isolated: bool) -> None:
    def send(frame: pb.WorkerFrame) -> None:
        with contextlib.suppress(OSError):  # The reader notices that the supervisor is gone.
            pipe.send_bytes(frame.SerializeToString())

    def receive() -> None:
        try:
            # An empty message requests an orderly exit.
            while data := pipe.recv_bytes():
                runner.dispatch(pb.NodeFrame.FromString(data))
        except (EOFError, OSError):
            os.killpg(0, signal.SIGKILL)
        except BaseException:
            traceback.print_exc()
            os._exit(1)
        runner.close()

    def on_ready() -> None:
        # The first message tells the supervisor that this process is ready.
        pipe.send_bytes(b"")
        threading.Thread(target=receive, name="muster-inbox", daemon=True).start()

    runner = (IsolatedRunner if isolated else Runner)(app, board, send)
    os.register_at_fork(after_in_child=lambda: setattr(runner, "is_forked", True))
    runner.run(on_ready)
