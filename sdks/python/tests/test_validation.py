"""Invalid input raises `InvalidArgument` at the call site, before anything is sent."""

import enum
import json
import pickle
from dataclasses import dataclass
from datetime import date, datetime, timezone
from decimal import Decimal
from typing import Literal, TypedDict
from uuid import UUID

import pydantic
import pytest

import jobs
import muster
from muster import _json, testing


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"max_attempts": 0}, "max_attempts: expected an integer between 1 and 1000, got 0"),
        ({"max_attempts": True}, "max_attempts: expected an integer"),
        ({"retries": 3}, "retries: unknown option"),
        ({"queue": "a b"}, "queue: expected 1 to 128 characters"),
        ({"priority": "urgent"}, "priority: expected one of critical, high, normal, low, bulk, got 'urgent'"),
        ({"timeout": "5 minutes"}, "timeout: expected seconds, a timedelta or text"),
        ({"timeout": "32d"}, "timeout: expected a duration between 0.001 s and 31 days, got '32d'"),
        ({"delay": float("nan")}, "delay: expected a duration"),
        ({"run_at": datetime(2030, 1, 1)}, "run_at: expected a datetime with a time zone"),
        ({"delay": 1, "run_at": datetime.now(timezone.utc)}, "delay: cannot be combined with run_at"),
        ({"key": "é" * 129}, "key: expected a string of 1 to 256 bytes"),
        ({"key": "\ud800"}, "key: expected a string"),
        ({"id": "17"}, "id: expected a UUID"),
        ({"tags": "one"}, "tags: expected a list"),
        ({"metadata": {"a": 1}}, "metadata.a: expected a string"),
        ({"debug": "yes"}, "debug: expected True or False"),
        ({"debug": True, "metadata": dict.fromkeys("abcdefghijklmnop", "")}, "metadata: expected a mapping with at"),
        ({"limit_key": "a*"}, "limit_key: expected 1 to 128 visible ASCII"),
        ({"backoff": 5}, "backoff: expected a muster.Backoff"),
        ({"on_cancel": muster.NewJob("a", key="k")}, "on_cancel: this job cannot have the option key"),
    ],
)
def test_invalid_option(options, message):
    with pytest.raises(muster.InvalidArgument) as error:
        jobs.add.using(**options)
    assert str(error.value).startswith(message)


@pytest.mark.parametrize(
    ("delays", "message"),
    [
        ([], "backoff.delays: expected 1 to 100 delays"),
        ([1] * 101, "backoff.delays: expected at most 100 items, got 101"),
        ("1s", "backoff.delays: expected a list"),
        (["1s", "32d"], "backoff.delays[1]: expected a duration between 0 s and 31 days, got '32d'"),
    ],
)
def test_invalid_list_of_delays(delays, message):
    with pytest.raises(muster.InvalidArgument) as error:
        muster.Backoff.list(delays)
    assert str(error.value).startswith(message)


def test_max_wait_applies_only_to_debouncing():
    unique = muster.Unique("doc", on_conflict="debounce", max_wait="1m")
    assert jobs.add.using(unique=unique).prepare(a=1)._spec.unique.max_wait.seconds == 60
    with pytest.raises(muster.InvalidArgument, match=r"^unique.max_wait: requires on_conflict"):
        muster.Unique("doc", max_wait="1m")


def circular():
    value = []
    value.append(value)
    return value


@pytest.mark.parametrize(
    ("args", "kwargs", "message"),
    [
        ((), {"a": object()}, "a: cannot be serialised as JSON: a value of type object is not supported"),
        ((), {"a": float("inf")}, "a: cannot be serialised"),
        ((), {"a": circular()}, "a: cannot be serialised"),
        ((), {"a": "\ud800"}, "a: cannot be serialised"),
        ((), {"a": "1"}, "arguments: a: expected int, got '1'"),
        ((), {}, "arguments: missing argument a"),
        ((1, 2, 3), {}, "arguments: too many positional arguments"),
    ],
)
def test_invalid_arguments(args, kwargs, message):
    with testing.record(jobs.app) as sent, pytest.raises(muster.InvalidArgument) as error:
        jobs.add.enqueue(*args, **kwargs)
    assert str(error.value).startswith(message)
    assert sent.jobs == []


@pytest.mark.parametrize(
    ("settings", "field"),
    [
        ({"address": "ftp://127.0.0.1:1"}, "address"),
        ({"address": "127.0.0.1:port"}, "address"),
        ({"address": []}, "address"),
        ({"tenant": ""}, "tenant"),
        ({"key": "secret secret"}, "key"),
        ({"ca": "missing.pem"}, "ca"),
        ({"certificate": __file__}, "certificate"),
        ({"url": "x"}, "url"),
    ],
)
def test_invalid_setting(settings, field):
    with pytest.raises(muster.InvalidArgument) as error:
        muster.Client(**settings)
    assert error.value.field == field
    assert "secret" not in str(error.value)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_key_file_encodings(tmp_path, encoding):
    file = tmp_path / "key"
    file.write_bytes("mst_1_secret\r\n".encode(encoding))
    file.chmod(0o644)
    with pytest.raises(muster.InvalidArgument, match="chmod o-rwx"):
        muster.Client(key_file=file)
    file.chmod(0o600)
    assert muster.Client(key_file=file)._connection.config.metadata() == (("authorization", "Bearer mst_1_secret"),)


def test_invalid_definitions():
    app = muster.App()
    app.job("taken")(lambda: None)
    with pytest.raises(muster.InvalidArgument, match="already has a handler"):
        app.job("taken")(lambda: None)
    with pytest.raises(muster.InvalidArgument, match="cannot be passed by name"):
        app.job("spread")(lambda *values: None)
    with pytest.raises(muster.InvalidArgument, match="exactly one of cron and every"):
        app.schedule("never", muster.NewJob("taken"))
    with pytest.raises(muster.InvalidArgument, match="no job named 'first'"):
        muster.Workflow().add("second", muster.NewJob("taken"), after=["first"])


class Colour(enum.Enum):
    RED = 1


class User(pydantic.BaseModel):
    age: pydantic.PositiveInt


class Point(TypedDict):
    x: float


@dataclass
class Tree:
    children: "list[Tree]"


@pytest.mark.parametrize(
    ("annotation", "value", "invalid"),
    [
        (int | None, None, "1"),
        (float, 1.0, True),
        (Literal["a"], "a", "b"),
        (tuple[int, date], (1, date(2030, 1, 1)), [1]),
        (set[UUID], {UUID(int=1)}, ["x"]),
        (dict[int, Decimal], {1: Decimal("0.10")}, {"1": "x"}),
        (Colour, Colour.RED, 2),
        (User, User(age=1), {"age": 0}),
        (Point, {"x": 1.5}, {}),
        (Tree, Tree([Tree([])]), {"children": [{"leaf": 1}]}),
    ],
)
def test_annotations_convert_and_validate(annotation, value, invalid):
    assert _json.decode("value", _json.encode("value", value), annotation) == value
    with pytest.raises(muster.DecodeError, match=r"^value"):
        _json.decode("value", json.dumps(invalid).encode(), annotation)


def test_errors_can_be_pickled():
    for error in (muster.InvalidArgument("a", "b"), muster.NotDone("a", "ABORTED", "B", field="c")):
        assert str(pickle.loads(pickle.dumps(error))) == str(error)
