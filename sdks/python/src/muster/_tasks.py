"""Records the tasks of an async handler, and finds those that are busy outside steps.

asyncio does not publish what a task awaits. This module reads private attributes, and treats anything that it does not
recognise as busy.
"""

from __future__ import annotations

import asyncio
import contextvars
import gc
import weakref
from collections.abc import Collection, Container
from dataclasses import dataclass, field
from pathlib import PurePath
from types import FrameType
from typing import TYPE_CHECKING, Any

from ._branches import CURRENT, FUNCTIONS, enclosing_steps

if TYPE_CHECKING:
    from ._context import Context


@dataclass(frozen=True)
class Busy:
    """Work outside steps, which may lead to another step call."""

    description: str
    #: The busy tasks that the handler is waiting for, which can include its own.
    joined: list[asyncio.Task[Any]] = field(default_factory=list)


class _TaskFactory:
    """Records the tasks that handlers create outside step functions."""

    def __init__(self, previous: Any) -> None:
        self._previous = previous

    def __call__(self, loop: asyncio.AbstractEventLoop, coroutine: Any, **options: Any) -> Any:
        if self._previous:
            task = self._previous(loop, coroutine, **options)
        else:
            task = asyncio.Task(coroutine, loop=loop, **options)
        if (job := CURRENT.get()) and job._task and not enclosing_steps(job):
            if job._spawned is None:
                job._spawned = weakref.WeakSet()
            job._spawned.add(task)
        return task


def record_tasks(job: Context) -> None:
    """Called by the handler's task before the handler starts."""
    job._task, loop = asyncio.current_task(), asyncio.get_running_loop()
    if not isinstance(factory := loop.get_task_factory(), _TaskFactory):
        loop.set_task_factory(factory := _TaskFactory(factory))
    job._task_factory = factory


def has_unfinished_tasks(job: Context) -> bool:
    return bool(_unfinished(job))


def is_only_task(job: Context, task: asyncio.Task[Any]) -> bool:
    return task is job._task and not _unfinished(job) and _is_recording(job, task)


def find_busy(job: Context, handler: asyncio.Task[Any], in_steps: Container[object]) -> Busy | None:
    """Returns `None` if every task either awaits a step or joins other such tasks, and the job has no timer."""
    seen: set[object] = set()
    if joined := _busy_tasks([handler], in_steps, seen):
        return Busy(_describe(joined[0]), joined)
    if background := _busy_tasks(_unfinished(job), in_steps, seen):
        return Busy(_describe(background[0]))
    if any(_belongs_to_handler(timer, job) for timer in _timers(handler.get_loop())):
        return Busy("the handler has a pending timer, such as that of asyncio.timeout")
    return None if _is_recording(job, handler) else Busy("the handler has replaced the event loop's task factory")


def awaited_future(task: asyncio.Task[Any]) -> object:
    return getattr(task, "_fut_waiter", None)


def _is_recording(job: Context, task: asyncio.Task[Any]) -> bool:
    return task.get_loop().get_task_factory() is job._task_factory


def _timers(loop: Any) -> list[Any]:
    if isinstance(loop, asyncio.BaseEventLoop):
        # A timer that is due has moved to the ready queue.
        handles = [*getattr(loop, "_scheduled", ()), *getattr(loop, "_ready", ())]
    else:
        # uvloop keeps its timers in a set that only the garbage collector can see.
        handles = [handle for member in gc.get_referents(loop) if type(member) is set for handle in list(member)]
    return [handle for handle in handles if type(handle).__name__ == "TimerHandle" and not handle.cancelled()]


def _belongs_to_handler(timer: object, job: Context) -> bool:
    """Returns whether the job has started the timer outside step functions. The driver's timers belong to no job."""
    variables = next((each for each in gc.get_referents(timer) if isinstance(each, contextvars.Context)), None)
    if variables is None or variables.get(CURRENT) is not job:
        return False
    return all(owner is not job for owner, _ in variables.get(FUNCTIONS, ()))


def _unfinished(job: Context) -> list[asyncio.Task[Any]]:
    if not job._spawned:
        return []
    job._spawned -= {task for task in job._spawned if task.done()}
    return list(job._spawned)


def _busy_tasks(
    tasks: list[asyncio.Task[Any]], in_steps: Container[object], seen: set[object]
) -> list[asyncio.Task[Any]]:
    """Returns the busy tasks among these tasks and the tasks that they join."""
    busy = []
    # Each future is paired with the task that awaits it.
    remaining: list[tuple[Any, asyncio.Task[Any]]] = [(task, task) for task in tasks]
    while remaining:
        future, task = remaining.pop()
        if future in seen or future in in_steps or future.done():
            continue
        seen.add(future)
        if isinstance(future, asyncio.Task):
            task, members = future, _joined(future)
        else:
            members = _gathered(future)
        if members is None:
            busy.append(task)
        else:
            remaining += ((member, task) for member in members)
    return busy


def _gathered(future: object) -> Collection[Any] | None:
    return getattr(future, "_children", None) if type(future).__name__ == "_GatheringFuture" else None


def _joined(task: asyncio.Task[Any]) -> Collection[Any] | None:
    """Returns the futures whose completion the task awaits, or `None` if something else can wake it."""
    future = awaited_future(task)
    if not isinstance(future, asyncio.Future) or future.done():
        return None
    if isinstance(future, asyncio.Task) or _gathered(future):
        return [future]
    for frame in _frames(task)[-1:]:
        module, variables = frame.f_globals.get("__name__"), frame.f_locals
        if module == "asyncio.taskgroups":
            return getattr(variables.get("self"), "_tasks", None)
        if module == "asyncio.tasks" and frame.f_code.co_name == "_wait" and variables.get("timeout", 0) is None:
            return variables.get("fs")
    return None


def _frames(task: asyncio.Task[Any]) -> list[FrameType]:
    frames = []
    coroutine: Any = task.get_coro()
    while frame := getattr(coroutine, "cr_frame", None):
        frames.append(frame)
        coroutine = coroutine.cr_await
    return frames


def _describe(task: asyncio.Task[Any]) -> str:
    for frame in reversed(_frames(task)):
        if str(frame.f_globals.get("__name__")).partition(".")[0] not in ("asyncio", "muster"):
            code = frame.f_code
            return f"a task waits in {code.co_name} ({PurePath(code.co_filename).name}:{frame.f_lineno})"
    return f"a task waits in {getattr(task.get_coro(), '__qualname__', 'a coroutine')}"
