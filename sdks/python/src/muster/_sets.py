"""Decoded sets that iterate in the same order in every process, so that a resumed handler repeats its loops."""

from __future__ import annotations

import dataclasses
import enum
import os
import sys
from collections import OrderedDict
from collections.abc import Iterable, Iterator
from copy import deepcopy
from decimal import Decimal
from typing import Any
from uuid import UUID

_IS_SEED_FIXED = not sys.flags.ignore_environment and os.environ.get("PYTHONHASHSEED", "") not in ("", "random")


class _Set(set[Any]):
    def __init__(self, items: Iterable[Any] = ()) -> None:
        self._order = OrderedDict.fromkeys(items)
        super().__init__(self._order)

    def __iter__(self) -> Iterator[Any]:
        yield from filter(self.__contains__, self._order)
        yield from sorted(self.difference(self._order), key=repr)

    def __repr__(self) -> str:
        return f"{{{', '.join(map(repr, self))}}}" if self else "set()"

    def copy(self) -> _Set:
        return _Set(self)

    __copy__ = copy

    def __deepcopy__(self, memo: dict[int, Any]) -> _Set:
        return _Set(deepcopy(item, memo) for item in self)

    def __reduce__(self) -> tuple[Any, ...]:
        return set, (list(self),)

    def add(self, item: Any) -> None:
        if item not in self:
            self._order.pop(item, None)
            self._order[item] = None
            super().add(item)

    def pop(self) -> Any:
        while self:
            if not self._order:
                self._order = OrderedDict.fromkeys(sorted(super().__iter__(), key=repr))
            item, _ = self._order.popitem(last=False)
            if item in self:
                self.remove(item)
                return item
        return super().pop()


class _FrozenSet(frozenset[Any]):
    _order: tuple[Any, ...]

    def __new__(cls, items: Iterable[Any] = ()) -> _FrozenSet:
        order = tuple(dict.fromkeys(items))
        instance = super().__new__(cls, order)
        instance._order = order
        return instance

    def __iter__(self) -> Iterator[Any]:
        return iter(self._order)

    def __repr__(self) -> str:
        return f"frozenset({{{', '.join(map(repr, self))}}})"

    def copy(self) -> _FrozenSet:
        return self

    __copy__ = copy

    def __deepcopy__(self, memo: dict[int, Any]) -> _FrozenSet:
        return _FrozenSet(deepcopy(item, memo) for item in self)

    def __reduce__(self) -> tuple[Any, ...]:
        return frozenset, (list(self),)


def _has_stable_hash(item: Any) -> bool:
    if isinstance(item, int | float | Decimal | UUID):
        return True
    if isinstance(item, tuple | frozenset):
        return all(map(_has_stable_hash, item))
    if dataclasses.is_dataclass(item):
        parts = [getattr(item, field.name, None) for field in dataclasses.fields(item) if field.compare]
    elif hasattr(item, "__pydantic_fields_set__"):
        parts = list(vars(item).values())
    else:
        return False
    # A class can also hash only its id.
    stable = tuple(filter(_has_stable_hash, parts))
    return hash(item) in map(hash, (stable, *stable))


def ordered(value: Any, items: Iterable[Any]) -> Any:
    """Returns a set like `value` that iterates in the order of `items`.

    A set whose order is already stable keeps it, because a job that release 0.4 has suspended can depend on it.
    """
    if _IS_SEED_FIXED or all(map(_has_stable_hash, value)):
        return value
    return _FrozenSet(items) if isinstance(value, frozenset) else _Set(items)


def in_payload_order(items: Iterable[Any], payload: object) -> Iterator[Any]:
    """Sorts validated items by their position in a JSON array. Items without an obvious position come last."""
    texts = dict.fromkeys(map(str, payload if isinstance(payload, list) else ()))
    positions = {text: at for at, text in enumerate(texts)}

    def key(item: Any) -> tuple[int, str]:
        return positions.get(str(item.value if isinstance(item, enum.Enum) else item), len(positions)), repr(item)

    yield from sorted(items, key=key)
