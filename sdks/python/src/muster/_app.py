"""An application: a client together with its job definitions."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from typing import Any, Generic, ParamSpec, Protocol, TypeAlias, TypeVar, overload

from typing_extensions import Unpack

from . import _json, _unset
from ._client import Client
from ._context import Context, current
from ._errors import DecodeError, InvalidArgument
from ._groups import GroupedJob, GroupHandler
from ._handler import Handler
from ._handles import JobHandle
from ._ops import Op, arun, awaitable, blocking, run
from ._options import NewJob, Options, build_payload, build_spec
from ._resource import Resource
from ._schedule import ScheduleOptions, build_schedule
from ._settings import Settings
from ._values import Duration

P = ParamSpec("P")
R = TypeVar("R")
T = TypeVar("T")
RawHandler = TypeVar("RawHandler", bound=Callable[[Context], Any])
GroupFunction: TypeAlias = Callable[[list[GroupedJob[R]]], T]
Middleware = TypeVar("Middleware", bound=Callable[[Context], Iterator[None]])


class Job(Generic[P, R]):
    """A job definition, created by `App.job`. Its arguments are the parameters of its handler."""

    def __init__(self, app: App, handler: Handler, options: Options) -> None:
        self._app = app
        self._handler = handler
        self._options = options
        self._template = build_spec(handler.kind, options)
        self.kind = handler.kind
        functools.update_wrapper(self, handler.function, updated=())

    def __repr__(self) -> str:
        return f"<Job {self.kind}>"

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> Any:
        """Calls the handler as an ordinary function, without a job context."""
        return self._handler.function(*args, **kwargs)

    def using(self, **options: Unpack[Options]) -> Job[P, R]:
        """Returns a copy with other options. Each option replaces the value from the definition."""
        return Job(self._app, self._handler, {**self._options, **options})

    def group(self, *, size: int, wait: Duration) -> Callable[[GroupFunction[R, T]], GroupFunction[R, T]]:
        """Registers a function that workers call with up to `size` jobs, instead of calling the handler for each.

        `wait` is the longest time that the first job of a group waits for others.
        """

        def define(function: GroupFunction[R, T]) -> GroupFunction[R, T]:
            if self._handler.isolate or self._handler.run_in_group:
                raise InvalidArgument("handler", f"{self.kind!r} is isolated or already has a group handler")
            self._handler.run_in_group, self._handler.is_async = GroupHandler(function, size, wait).run, True
            return function

        return define

    def prepare(self, /, *args: P.args, **kwargs: P.kwargs) -> NewJob[R]:
        """Validates and encodes the arguments, for a bulk enqueue, workflow, batch or schedule."""
        data, unset = self._handler.encode(args, kwargs)
        payload = build_payload(data, _json.CONTENT_TYPE, bool(self._options.get("compress")))
        job: NewJob[R] = NewJob._from_template(self._template, payload, self._handler.result_type)
        job._handler = self._handler
        if unset:
            job._spec.metadata[_unset.KEY] = unset
        if isinstance(hook := self._options.get("on_failure"), Job):
            try:
                hook._handler.decode(data)
            except DecodeError as error:
                raise InvalidArgument("on_failure", f"{hook.kind} cannot take these arguments: {error}") from None
        return job

    def enqueue(self, /, *args: P.args, **kwargs: P.kwargs) -> JobHandle[R]:
        """Enqueues the job. When this returns, a majority of the nodes has synced the job to disk."""
        return run(self._app._enqueue(self.prepare(*args, **kwargs)))

    async def aenqueue(self, /, *args: P.args, **kwargs: P.kwargs) -> JobHandle[R]:
        """The async variant of `enqueue`."""
        return await arun(self._app._enqueue(self.prepare(*args, **kwargs)))

    def on_success(self, /, *args: P.args, **kwargs: P.kwargs) -> None:
        """Within a handler, enqueues this job atomically with the success of the current job."""
        current().on_success(self.prepare(*args, **kwargs))


class JobDecorator(Protocol):
    @overload
    def __call__(self, function: Callable[P, Coroutine[Any, Any, R]], /) -> Job[P, R]: ...
    @overload
    def __call__(self, function: Callable[P, R], /) -> Job[P, R]: ...


class App(Client):
    """A client that also defines jobs. `python -m muster work MODULE:APP` runs their handlers."""

    def __init__(self, **settings: Unpack[Settings]) -> None:
        super().__init__(**settings)
        # The handlers of each kind, ordered by their highest version.
        self._handlers: dict[str, list[Handler]] = {}
        self._middleware: list[Callable[[Context], contextlib.AbstractContextManager[None]]] = []
        self._resources: list[Resource[Any]] = []
        self._schedules: dict[str, tuple[NewJob[Any], ScheduleOptions]] = {}

    def job(
        self,
        kind: str,
        *,
        isolate: bool = False,
        versions: tuple[int, int] | None = None,
        recheck: bool = True,
        **options: Unpack[Options],
    ) -> JobDecorator:
        """Defines a job with default options.

        With `isolate`, each attempt has a process to itself, which is killed when the attempt times out.
        `versions` is the range of schema versions that the handler accepts (default: 1 to `version`). If several
        handlers of a kind accept a job's version, the one whose range ends first runs the job.
        `recheck=False` declares that the handler's background tasks and threads never lead to a step while it waits.
        """
        build_spec(kind, options)

        def define(function: Callable[..., Any], /) -> Job[Any, Any]:
            accepted = versions or (1, options.get("version") or 1)
            handler = Handler(kind, function, raw=False, isolate=isolate, versions=accepted, recheck=recheck)
            job: Job[Any, Any] = Job(self, self._register(handler), options)
            handler.prepare = job.prepare
            handler.option_names = frozenset(name for name, value in options.items() if value is not None)
            return job

        return define

    def raw_handler(
        self, kind: str, *, isolate: bool = False, versions: tuple[int, int] | None = None, recheck: bool = True
    ) -> Callable[[RawHandler], RawHandler]:
        """Registers `handler(context)` for payloads of any format. The kind `*` matches all other kinds."""

        def define(function: RawHandler) -> RawHandler:
            self._register(Handler(kind, function, raw=True, isolate=isolate, versions=versions, recheck=recheck))
            return function

        return define

    def _register(self, handler: Handler) -> Handler:
        others, highest = self._handlers.get(handler.kind, []), handler.versions[1]
        if any(other.versions[1] == highest or other.kind == "*" for other in others):
            raise InvalidArgument("kind", f"{handler.kind!r} already has a handler for these versions")
        self._handlers[handler.kind] = sorted([*others, handler], key=lambda each: each.versions[1])
        return handler

    def _find_handler(self, kind: str, version: int) -> Handler | None:
        handler = None
        for handler in self._handlers.get(kind, ()):
            if handler.versions[0] <= (version or 1) <= handler.versions[1]:
                return handler
        return self._handlers["*"][0] if "*" in self._handlers else handler

    def _defined_options(self, kind: str, version: int) -> frozenset[str]:
        handler = self._find_handler(kind, version)
        return handler.option_names if handler else frozenset()

    def _versions(self, kind: str) -> tuple[int, int]:
        """A worker announces one range of versions per kind, so its handlers must cover that range without gaps."""
        (lowest, highest), *others = sorted(handler.versions for handler in self._handlers[kind])
        for low, high in others:
            if low > highest + 1:
                problem = f"{kind!r} has handlers for versions {highest} and {low}, but none for version {highest + 1}"
                raise InvalidArgument("versions", problem)
            highest = max(highest, high)
        return lowest, highest

    def middleware(self, function: Middleware) -> Middleware:
        """Registers a generator that wraps every attempt, like a context manager. The first one is outermost."""
        self._middleware.append(contextlib.contextmanager(function))
        return function

    @overload
    def resource(self, factory: Callable[[], Iterator[T]]) -> Resource[T]: ...
    @overload
    def resource(self, factory: Callable[[], AsyncIterator[T]]) -> Resource[T]: ...
    @overload
    def resource(self, factory: Callable[[], Coroutine[Any, Any, T]]) -> Resource[T]: ...
    @overload
    def resource(self, factory: Callable[[], T]) -> Resource[T]: ...
    def resource(self, factory: Callable[[], Any]) -> Resource[Any]:
        """Registers shared state. The factory returns the value, or yields it and then cleans up."""
        self._resources.append(Resource(factory))
        return self._resources[-1]

    def schedule(self, name: str, job: Job[..., Any] | NewJob[Any], **options: Unpack[ScheduleOptions]) -> None:
        """Declares a schedule without making a call. Workers create or update it when they start."""
        prepared = job.prepare() if isinstance(job, Job) else job
        build_schedule(name, prepared, options)
        if name in self._schedules:
            raise InvalidArgument("name", f"the schedule {name!r} is already declared")
        self._schedules[name] = (prepared, options)

    def _apply_schedules(self) -> Op[None]:
        """Creates or updates the declared schedules. Other schedules are not deleted."""
        for name, (job, options) in self._schedules.items():
            yield from self._set_schedule(name, job, **options)

    apply_schedules, aapply_schedules = blocking(_apply_schedules), awaitable(_apply_schedules)
