"""The command line: `python -m muster work MODULE:APP`."""

from __future__ import annotations

import argparse
import sys

from . import MusterError, Worker, __version__
from ._worker.loader import load_app
from ._worker.options import add_process_options
from ._worker.worker import LOG_LEVELS


def _label(text: str) -> tuple[str, str]:
    name, separator, value = text.partition("=")
    if not separator:
        raise argparse.ArgumentTypeError(f"expected NAME=VALUE, got {text!r}")
    return name, value


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m muster",
        description="Run Muster jobs written in Python.",
        epilog="Connection settings come from the application, or from MUSTER_ADDRESS, MUSTER_TENANT, MUSTER_KEY, "
        "MUSTER_CA and MUSTER_KEYRING.",
    )
    parser.add_argument("--version", action="version", version=f"muster-jobs {__version__}")
    commands = parser.add_subparsers(dest="command", required=True)
    work = commands.add_parser("work", help="run a worker", argument_default=argparse.SUPPRESS)
    schedules = commands.add_parser("apply-schedules", help="create or update the application's schedules")
    for command in (work, schedules):
        command.add_argument("target", metavar="MODULE:APP", help="the application, such as shop.jobs:app")
    add = work.add_argument
    add("-c", "--concurrency", type=int, metavar="N", help="jobs that run at once, in all processes (default: 16)")
    add("-p", "--processes", type=int, metavar="N", help="processes that share those jobs (default: 1)")
    add("--prefetch", type=int, metavar="N", help="additional jobs to lease in advance (default: 0)")
    add("-q", "--queue", dest="queues", action="append", metavar="NAME", help="a queue to serve (default: all)")
    add("-t", "--tenant", dest="tenants", action="append", metavar="NAME", help="a tenant to serve, or * for all")
    add("--label", dest="labels", action="append", type=_label, metavar="NAME=VALUE", help="a label of this worker")
    add("--build", metavar="ID", help="the build id of this worker, for rollouts (default: MUSTER_BUILD)")
    add("--name", help="the name shown in the dashboard (default: HOST:PID)")
    add("--drain", metavar="DURATION", help="how long running jobs may continue after SIGTERM (default: 25s)")
    add("--session-ttl", metavar="DURATION", help="silence after which the worker loses its jobs (default: 10s)")
    add("--exit-when-drained", action="store_true", help="exit when an operator has drained the worker and it is idle")
    add("--no-capture-logs", dest="capture_logs", action="store_false", help="do not store log records with jobs")
    add("--log-level", choices=LOG_LEVELS, help="applies unless the application configures logging (default: info)")
    add_process_options(work)
    return parser


def main() -> int:
    arguments = vars(_parser().parse_args())
    try:
        if arguments.pop("command") == "apply-schedules":
            load_app(arguments["target"]).apply_schedules()
        else:
            arguments["labels"] = dict(arguments.get("labels", ()))
            Worker(**arguments).run()
    except MusterError as error:
        print(f"error: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
