"""The management command that runs tasks."""

from __future__ import annotations

import os
from argparse import ArgumentParser
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.core.management.base import BaseCommand, CommandError
from django.tasks import DEFAULT_TASK_BACKEND_ALIAS, task_backends

from muster import MusterError, Worker
from muster._worker.options import PROCESS_OPTIONS, add_process_options
from muster.django import Backend, _worker


class Command(BaseCommand):
    help = "Run the tasks of a Muster backend until SIGTERM, SIGINT or SIGHUP."

    def add_arguments(self, parser: ArgumentParser) -> None:
        add = parser.add_argument
        add("--backend", default=DEFAULT_TASK_BACKEND_ALIAS, metavar="ALIAS", help="the entry in TASKS to serve")
        add("-q", "--queue", action="append", metavar="NAME", help="a queue to serve (default: the backend's QUEUES)")
        add("-c", "--concurrency", type=int, default=16, metavar="N", help="tasks that run at once (default: 16)")
        add("-p", "--processes", type=int, default=1, metavar="N", help="processes that share the tasks (default: 1)")
        add("--isolate", action="store_true", help="run each task in its own process, which is killed on timeout")
        add("--build", metavar="ID", help="the build id of this worker, for rollouts (default: MUSTER_BUILD)")
        add("--drain", default="25s", metavar="DURATION", help="time to finish tasks after SIGTERM (default: 25s)")
        add("--session-ttl", default="10s", metavar="DURATION", help="silence that ends the session (default: 10s)")
        add_process_options(parser)

    def handle(self, *_: Any, **options: Any) -> None:
        alias = options["backend"]
        try:
            backend = task_backends[alias]
            if not isinstance(backend, Backend):
                raise CommandError(f"TASKS[{alias!r}] does not use muster.django.Backend")
            queues = options["queue"] or sorted(backend.queues)
            if backend.queues and (unknown := set(queues) - backend.queues):
                raise CommandError(f"TASKS[{alias!r}]['QUEUES'] does not contain {', '.join(sorted(unknown))}")
            os.environ[_worker.ALIAS_VARIABLE] = alias
            os.environ[_worker.ISOLATE_VARIABLE] = "1" if options["isolate"] else ""
            Worker(
                f"{_worker.__name__}:create_app",
                queues=queues,
                log_level=("warning", "info", "debug", "debug")[options["verbosity"]],
                **{name: options[name] for name in ("concurrency", "processes", "build", "drain", "session_ttl")},
                **{name: options[name] for name in PROCESS_OPTIONS if name in options},
            ).run()
        except (MusterError, ImproperlyConfigured) as error:
            raise CommandError(str(error)) from None
