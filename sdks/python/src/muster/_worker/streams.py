"""Makes the worker independent of the streams that its process manager provides."""

from __future__ import annotations

import contextlib
import errno
import functools
import io
import os
import select
import stat
import sys
import threading

from typing_extensions import Buffer

#: The errors of a write to a pipe, a socket and a terminal whose other end is closed.
_CLOSED = (errno.EPIPE, errno.ECONNRESET, errno.EIO)


def detach_from_process_manager() -> None:
    """Prepares a handler process, so that its subprocesses inherit nothing that could block or kill them."""
    # pm2 sets this variable. Node.js aborts if it inherits the variable without the descriptor.
    os.environ.pop("NODE_CHANNEL_FD", None)
    # A subprocess would wait indefinitely for input from a process manager.
    if sys.__stdin__ and stat.S_IFMT(os.fstat(0).st_mode) in (stat.S_IFIFO, stat.S_IFSOCK):
        _redirect_to_null(0)
    ignore_closed_output()
    for file in _outputs():
        if not _is_named_pipe(file.fileno()):
            arguments = (file.fileno(), os.dup(file.fileno()))
            threading.Thread(target=_redirect_when_closed, args=arguments, name="muster-output", daemon=True).start()


def ignore_closed_output() -> None:
    """Discards output that has no reader. It changes the files in place, because loggers may already refer to them."""
    for file in _outputs():
        vars(file)["write"] = functools.partial(_write, file)


def _outputs() -> list[io.FileIO]:
    """Returns standard output and standard error, if they are pipes, sockets or terminals."""
    buffers = (getattr(stream, "buffer", None) for stream in (sys.__stdout__, sys.__stderr__))
    files = (getattr(buffer, "raw", buffer) for buffer in buffers)
    return [file for file in files if isinstance(file, io.FileIO) and not file.closed and not file.seekable()]


def _redirect_to_null(descriptor: int) -> None:
    with open(os.devnull, "r+b", buffering=0) as null:
        os.dup2(null.fileno(), descriptor)


def _write(file: io.FileIO, data: Buffer) -> int:
    try:
        return io.FileIO.write(file, data)
    except OSError as error:
        if error.errno not in _CLOSED:
            raise
        return memoryview(data).nbytes


def _is_named_pipe(descriptor: int) -> bool:
    """Unlike other streams, a named pipe can get a new reader."""
    status, (reader, writer) = os.fstat(descriptor), os.pipe()
    with open(reader, "rb"), open(writer, "wb"):
        return stat.S_ISFIFO(status.st_mode) and status.st_dev != os.fstat(reader).st_dev


def _redirect_when_closed(descriptor: int, original: int) -> None:
    """Keeps later subprocesses from inheriting a closed output, which would kill them with SIGPIPE."""
    poller = select.poll()
    poller.register(original, select.POLLHUP)
    with contextlib.suppress(OSError):
        [(_, events)] = poller.poll()
        if not events & select.POLLNVAL and os.path.sameopenfile(descriptor, original):
            _redirect_to_null(descriptor)
