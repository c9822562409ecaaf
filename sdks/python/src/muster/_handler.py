"""A registered handler function, and the mapping between its parameters and a JSON payload."""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable
from functools import cached_property
from typing import Any

from . import _json, _models, _roundtrip, _unset
from . import _values as check
from ._annotations import annotations_of, signature_of
from ._context import Context
from ._errors import DecodeError, DecryptionError, InvalidArgument
from ._options import NewJob
from ._outcomes import Encrypted, InvalidPayload


def check_handler(function: Callable[..., Any]) -> Callable[..., Any]:
    if not callable(function) or inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise check.invalid("handler", function, "a function or an async function")
    return function


def is_async(function: Callable[..., Any]) -> bool:
    return inspect.iscoroutinefunction(inspect.unwrap(function)) or inspect.iscoroutinefunction(function)


class Handler:
    """A raw handler takes the `Context`. Any other handler takes the fields of the payload as keyword arguments."""

    def __init__(
        self,
        kind: str,
        function: Callable[..., Any],
        *,
        raw: bool,
        isolate: bool,
        versions: tuple[int, int] | None,
        recheck: bool,
    ) -> None:
        self.function = check_handler(function)
        self.kind = kind if raw and kind == "*" else check.name("kind", kind)
        self.raw = raw
        self.isolate = check.flag("isolate", isolate)
        self.recheck = check.flag("recheck", recheck)
        #: Encodes arguments with the options of the job's definition. A raw handler has none.
        self.prepare: Callable[..., NewJob[Any]] | None = None
        #: The names of the options that the job's definition sets.
        self.option_names: frozenset[str] = frozenset()
        self.is_async = is_async(function)
        #: If set, this runs the job instead of `function`, as part of a group.
        self.run_in_group: Callable[[Context, dict[str, Any]], Awaitable[Any]] | None = None
        self.versions = (1, 2**32 - 1) if versions is None else _versions(versions)
        self._signature = signature_of(function)
        parameters = self._signature.parameters.values()
        for parameter in () if raw else parameters:
            if parameter.kind in (parameter.POSITIONAL_ONLY, parameter.VAR_POSITIONAL):
                raise InvalidArgument("handler", f"parameter {parameter.name} of {kind} cannot be passed by name")
        self._rest = next((item.name for item in parameters if item.kind is item.VAR_KEYWORD), None)
        self._names = {item.name for item in parameters if item.name != self._rest}
        self._required = {item.name for item in parameters if item.default is item.empty} & self._names

    @cached_property
    def _annotations(self) -> dict[str, Any]:
        # Resolved on first use, because annotations can refer to classes that the module defines later.
        return annotations_of(self.function)

    @cached_property
    def model_parameters(self) -> set[str]:
        return {name for name, hint in self._annotations.items() if name != "return" and _models.models_in(hint)}

    def _parameter(self, argument: str) -> str:
        return argument if argument in self._names else self._rest or ""

    @property
    def result_type(self) -> Any:
        return Any if self.raw else self._annotations.get("return", Any)

    def encode(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> tuple[bytes, str]:
        """Returns the payload of a call and its unset fields, and verifies that a worker receives them unchanged."""
        if args:
            try:
                kwargs = self._signature.bind(*args, **kwargs).arguments
            except TypeError as error:
                raise InvalidArgument("arguments", f"{error} for {self.kind}") from None
            kwargs.update(kwargs.pop(self._rest, {}) if self._rest else {})
        try:
            data = _json.encode("arguments", kwargs)
        except InvalidArgument:
            for name, value in kwargs.items():
                _json.encode(name, value)
            raise
        try:
            received = self.decode(data)
        except DecodeError as error:
            raise InvalidArgument("arguments", str(error)) from None
        for name, value in kwargs.items():
            _roundtrip.verify(name, value, data, received[name])
        if not self.model_parameters:
            return data, ""
        models = {name: value for name, value in received.items() if self._parameter(name) in self.model_parameters}
        return data, _unset.describe(data, kwargs, models)

    def decode(self, data: bytes) -> dict[str, Any]:
        values = _json.decode("payload", data)
        if values is None:
            values = {}
        if not isinstance(values, dict):
            raise DecodeError(f"payload: expected a JSON object, got {type(values).__name__}")
        if not self._required <= values.keys():
            raise DecodeError(f"missing argument {', '.join(sorted(self._required - values.keys()))}")
        if self._rest is None and not values.keys() <= self._names:
            raise DecodeError(f"unexpected argument {', '.join(sorted(values.keys() - self._names))}")
        types = self._annotations
        return {name: _json.convert(name, item, types.get(self._parameter(name), Any)) for name, item in values.items()}

    def call(self, context: Context) -> Any:
        try:
            # Read even for a raw handler, so that it never runs with an unreadable payload.
            payload = context.payload
            arguments = {} if self.raw else self.decode(payload)
            if arguments and self.model_parameters:
                unset = context._job.metadata.get(_unset.KEY, "")
                _unset.restore(self.kind, payload, arguments, context._codec.decrypt_text(unset))
        except DecodeError as error:
            raise InvalidPayload(str(error)) from None
        except DecryptionError as error:
            raise Encrypted(str(error)) from None
        if self.run_in_group:
            return self.run_in_group(context, arguments)
        return self.function(context) if self.raw else self.function(**arguments)


def _versions(versions: tuple[int, int]) -> tuple[int, int]:
    if not isinstance(versions, tuple) or len(versions) != 2:
        raise check.invalid("versions", versions, "a tuple of the lowest and highest version")
    low = check.integer("versions", versions[0], 1, 2**32 - 1)
    return low, check.integer("versions", versions[1], low, 2**32 - 1)
