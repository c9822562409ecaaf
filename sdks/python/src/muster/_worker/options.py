"""The command-line options that `python -m muster work` and Django's `muster_worker` share."""

from __future__ import annotations

from argparse import SUPPRESS, ArgumentParser

# For each argument of `Worker`: the name and type of its value, and its description.
_OPTIONS = {
    "health_address": ("HOST:PORT", str, "serve GET /live and /ready for health checks"),
    "max_jobs_per_process": ("N", int, "replace a handler process after this many jobs"),
    "max_memory_per_process": ("SIZE", str, "replace a handler process that uses more memory, such as 512MiB"),
    "reconnect_grace": ("DURATION", str, "how long jobs survive a broken connection (default: 5s)"),
    "stop_grace": ("DURATION", str, "how long a handler may outlive its lease or timeout (default: 10s)"),
}
PROCESS_OPTIONS = (*_OPTIONS, "reload")


def add_process_options(parser: ArgumentParser) -> None:
    for name, (metavar, convert, description) in _OPTIONS.items():
        parser.add_argument(
            f"--{name.replace('_', '-')}", type=convert, default=SUPPRESS, metavar=metavar, help=description
        )
    parser.add_argument("--reload", action="store_true", help="for development: restart when a Python file changes")
