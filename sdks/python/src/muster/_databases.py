"""Executes a statement on a psycopg, SQLAlchemy or Django connection, without depending on those libraries."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from ._errors import InvalidArgument


def _psycopg(connection: Any, statement: str, parameters: Mapping[str, Any]) -> None:
    import psycopg

    # The connection's own cursor factory can use other placeholders.
    with psycopg.Cursor(connection) as cursor:
        cursor.execute(statement, parameters)


async def _async_psycopg(connection: Any, statement: str, parameters: Mapping[str, Any]) -> None:
    import psycopg

    async with psycopg.AsyncCursor(connection) as cursor:
        await cursor.execute(statement, parameters)


def _sqlalchemy(connection: Any, statement: str, parameters: Mapping[str, Any]) -> Any:
    import sqlalchemy

    return connection.execute(sqlalchemy.text(statement % {name: f":{name}" for name in parameters}), parameters)


def _django(connection: Any, statement: str, parameters: Mapping[str, Any]) -> None:
    with connection.cursor() as cursor:
        cursor.execute(statement, parameters)


@dataclass(frozen=True)
class Driver:
    #: Takes a connection, a statement with placeholders of the form `%(name)s`, and their values.
    execute: Callable[[Any, str, Mapping[str, Any]], Any]
    #: Whether the result of `execute` must be awaited.
    is_async: bool


# Keyed by the package and name of a connection's class. Engines and pools are absent: they have no transaction.
_DRIVERS = {
    ("psycopg", "Connection"): Driver(_psycopg, False),
    ("psycopg", "AsyncConnection"): Driver(_async_psycopg, True),
    ("sqlalchemy", "Connection"): Driver(_sqlalchemy, False),
    ("sqlalchemy", "Session"): Driver(_sqlalchemy, False),
    ("sqlalchemy", "scoped_session"): Driver(_sqlalchemy, False),
    ("sqlalchemy", "AsyncConnection"): Driver(_sqlalchemy, True),
    ("sqlalchemy", "AsyncSession"): Driver(_sqlalchemy, True),
    ("sqlalchemy", "async_scoped_session"): Driver(_sqlalchemy, True),
    ("django", "BaseDatabaseWrapper"): Driver(_django, False),
    ("django", "ConnectionProxy"): Driver(_django, False),
}


def find_driver(connection: object) -> Driver:
    for base in type(connection).__mro__:
        if driver := _DRIVERS.get((base.__module__.partition(".")[0], base.__name__)):
            return driver
    # The value is not quoted, because it can be a URL with a password.
    expected = "a psycopg 3 connection, a SQLAlchemy session or connection, or a Django connection"
    raise InvalidArgument("connection", f"expected {expected}, got {type(connection).__name__}")
