"""State that the handlers of one process share, such as a connection pool."""

from __future__ import annotations

import contextlib
import inspect
from collections.abc import Callable, Iterator
from typing import Any, Generic, TypeVar

from ._errors import MusterError

T = TypeVar("T")


class Resource(Generic[T]):
    """A value that each handler process creates before its first job and closes on shutdown."""

    def __init__(self, factory: Callable[[], Any]) -> None:
        self._factory = factory
        self._values: list[T] = []

    def get(self) -> T:
        if not self._values:
            name = getattr(self._factory, "__name__", "resource")
            raise MusterError(f"{name} is only available in a worker, in muster.testing.run or within override()")
        return self._values[-1]

    @contextlib.contextmanager
    def override(self, value: T) -> Iterator[None]:
        """Replaces the value within a `with` block, for tests."""
        self._values.append(value)
        try:
            yield
        finally:
            self._values.pop()

    async def _open(self, stack: contextlib.AsyncExitStack) -> None:
        """Creates the value unless it is overridden. Closing the stack closes it."""
        if self._values:
            return
        if inspect.isasyncgenfunction(self._factory):
            value = await stack.enter_async_context(contextlib.asynccontextmanager(self._factory)())
        elif inspect.isgeneratorfunction(self._factory):
            value = stack.enter_context(contextlib.contextmanager(self._factory)())
        elif inspect.iscoroutinefunction(self._factory):
            value = await self._factory()
        else:
            value = self._factory()
        stack.enter_context(self.override(value))
