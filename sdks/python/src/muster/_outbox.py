"""Inserts jobs into a PostgreSQL table within the application's transaction. `muster outbox relay` enqueues them."""

from __future__ import annotations

import functools
import itertools
import json
import logging
import re
from collections.abc import Iterable, Sequence
from typing import Any

from google.protobuf import json_format

from . import _producer, _tracing
from . import _values as check
from ._connection import Connection
from ._databases import find_driver
from ._errors import InvalidArgument
from ._handles import BatchHandle, JobHandle
from ._ops import Branch, Op, arun, run
from ._options import NewJob, R
from ._proto import jobs_pb2 as pb

DEFAULT_TABLE = "muster_outbox"
# The kind of a row that makes the relay seal a batch.
_SEAL_KIND = "muster:seal"
_TABLE = re.compile(r"([a-z_][a-z0-9_]{0,49}\.)?[a-z_][a-z0-9_]{0,49}")


def quote_table(table: str) -> str:
    if not isinstance(table, str) or not _TABLE.fullmatch(table):
        raise check.invalid("table", table, "NAME or SCHEMA.NAME, each matching [a-z_][a-z0-9_]* with 1 to 50 bytes")
    return ".".join(f'"{part}"' for part in table.split("."))


class Outbox:
    """Enqueues jobs if and when the transaction on a database connection commits. `Client.outbox` creates it.

    It never commits and makes no call to the cluster. Errors of the database are raised unchanged.
    """

    def __init__(self, cluster: Connection, database: object, table: str) -> None:
        self._cluster = cluster
        self._database = database
        self._driver = find_driver(database)
        self._table = quote_table(table)

    def enqueue(self, job: NewJob[R]) -> JobHandle[R]:
        """Inserts a job. The handle's `wait` and `result` also wait for the relay to enqueue it."""
        return self.enqueue_many([job])[0]

    async def aenqueue(self, job: NewJob[R]) -> JobHandle[R]:
        """The variant of `enqueue` for async connections."""
        return (await self.aenqueue_many([job]))[0]

    def enqueue_many(self, jobs: Iterable[NewJob[R]]) -> list[JobHandle[R]]:
        """Inserts jobs in order. If one of them is invalid, none is inserted."""
        if self._driver.is_async:
            raise InvalidArgument("connection", "the connection is async; use aenqueue or aenqueue_many")
        return run(self._insert(jobs))

    async def aenqueue_many(self, jobs: Iterable[NewJob[R]]) -> list[JobHandle[R]]:
        """The variant of `enqueue_many` for async connections."""
        if not self._driver.is_async:
            raise InvalidArgument("connection", "the connection is not async; use enqueue or enqueue_many")
        return await arun(self._insert(jobs))

    def seal(self, batch: BatchHandle) -> None:
        """Inserts a row that seals the batch once the relay has enqueued the batch's earlier rows."""
        if self._driver.is_async:
            raise InvalidArgument("connection", "the connection is async; use aseal")
        run(self._seal(batch))

    async def aseal(self, batch: BatchHandle) -> None:
        """The variant of `seal` for async connections."""
        if not self._driver.is_async:
            raise InvalidArgument("connection", "the connection is not async; use seal")
        await arun(self._seal(batch))

    def _seal(self, batch: BatchHandle) -> Op[None]:
        check.instance("batch", batch, BatchHandle)
        if self._cluster.intercept:
            yield from batch._seal()
        else:
            config = batch._connection.config
            tenant = config.tenant if config.tenant_is_explicit else self._default_tenant()
            row = pb.JobSpec(id=check.new_id(), kind=_SEAL_KIND, batch=batch.id, tenant=tenant)
            yield from self._execute(*self._statement([row]))

    def _default_tenant(self) -> str:
        """Returns the tenant of rows that name none, or an empty string for the table's default."""
        config = self._cluster.config
        if config.tenant is None:
            _warn_of_unknown_tenant(self._table)
            return ""
        # Encryption binds a payload to one tenant.
        return config.tenant if config.tenant_is_explicit or config.keyring else ""

    def _execute(self, statement: str, rows: str) -> Op[None]:
        execute = functools.partial(self._driver.execute, self._database, statement, {"rows": rows})
        yield Branch(execute, execute)

    def _insert(self, jobs: Iterable[NewJob[R]]) -> Op[list[JobHandle[R]]]:
        listed = check.items("jobs", jobs, 2**31)
        specs = [self._cluster.prepare(job) for job in listed]
        for spec in specs:
            spec.tenant = spec.tenant or self._default_tenant()
        with _tracing.send(specs):
            statements = [
                self._statement(chunk)
                for _, group in itertools.groupby(specs, lambda spec: bool(spec.tenant))
                for chunk in _producer.chunks(list(group))
            ]
            if self._cluster.intercept:
                yield from self._cluster.intercept(pb.EnqueueManyRequest(jobs=specs), None)
            else:
                for statement, rows in statements:
                    yield from self._execute(statement, rows)
        return [
            JobHandle(self._cluster, spec.id, False, spec.tenant, job._result_type, from_outbox=True)
            for job, spec in zip(listed, specs, strict=True)
        ]

    def _statement(self, specs: Sequence[pb.JobSpec]) -> tuple[str, str]:
        """Returns an INSERT statement and its one parameter. Either all jobs have a tenant or none has."""
        rows = [json_format.MessageToDict(spec, preserving_proto_field_name=True) for spec in specs]
        for row in rows:
            for field, value in row.items():
                if _contains_nul(value):
                    # PostgreSQL would reject the row and abort the caller's transaction.
                    raise InvalidArgument(field, "PostgreSQL cannot store the character U+0000")
        column, value = (", tenant", ", job->>'tenant'") if specs[0].tenant else ("", "")
        statement = (
            f"INSERT INTO {self._table} (id, kind, options{column}) "
            f"SELECT CAST(job->>'id' AS uuid), job->>'kind', job{value} "
            "FROM jsonb_array_elements(CAST(CAST(%(rows)s AS text) AS jsonb)) WITH ORDINALITY AS jobs (job, number) "
            "ORDER BY number"
        )
        return statement, json.dumps(rows)


@functools.lru_cache(maxsize=1024)
def _warn_of_unknown_tenant(table: str) -> None:
    logging.getLogger("muster").warning(
        "Jobs in the outbox %s get the table's default tenant, which may differ from the tenant of the client's "
        "credentials; set `tenant` or MUSTER_TENANT",
        table,
    )


def _contains_nul(value: Any) -> bool:
    if isinstance(value, dict):
        return any(map(_contains_nul, [*value, *value.values()]))
    if isinstance(value, list):
        return any(map(_contains_nul, value))
    return isinstance(value, str) and "\0" in value
