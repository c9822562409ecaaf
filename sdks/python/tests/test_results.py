"""A job's definition reads the result that its handler returned, and a mismatch does not fail the job."""

import uuid
from dataclasses import dataclass

import pytest
from pydantic import BaseModel, Field, computed_field

import muster
from muster import testing


@dataclass
class Point:
    x: int


@dataclass
class Pixel(Point):
    colour: str


@dataclass
class Sprite(Pixel):
    frames: int


class Square(BaseModel, extra="forbid"):
    side: int = Field(serialization_alias="Side")

    @computed_field
    @property
    def area(self) -> int:
        return self.side**2


class Tile(Square):
    glazed: bool


class Floor(BaseModel, extra="allow"):
    squares: dict[str, Square | None] = Field(alias="Squares")


@dataclass
class Totals:
    failed: int = 0


class Counts(BaseModel, extra="forbid"):
    failed: int = 0
    cache: int = Field(default=0, exclude=True)


class DetailedCounts(Counts):
    skipped: int


FLOOR = Floor(Squares={"a": Square(side=2), "b": None}, room="hall")


def run(annotation, value):
    """Runs a job that returns `value`. Returns the stored bytes, and the decoded result or the class of the error."""
    app = muster.App()

    @app.job(f"kind-{uuid.uuid4()}")
    def job() -> annotation:
        return value

    with testing.record(app, inline=True):
        handle = job.enqueue()
        stored = handle.get()
        assert stored.state == "succeeded"
        try:
            result = handle.result(1)
        except muster.DecodeError as error:
            return stored.result_bytes, type(error)
    assert testing.run(app, job.prepare()).result == result
    return stored.result_bytes, result


@pytest.mark.parametrize(
    ("annotation", "value", "expected"),
    [
        (Point, Pixel(1, "red"), Point(1)),
        (list[Point | Pixel], [Point(1), Pixel(2, "a"), Sprite(3, "b", 9)], [Point(1), Pixel(2, "a"), Pixel(3, "b")]),
        (Square, Square(side=2), Square(side=2)),
        (Square, Tile(side=2, glazed=True), Square(side=2)),
        (Counts, DetailedCounts(failed=1, skipped=2), Counts(failed=1)),
        (Floor, FLOOR, FLOOR),
        (bytes | None, b"a", b"a"),
        (bytes | None, b"null", b"null"),
        (bytes | None, None, None),
        (bytes | Point, Point(1), Point(1)),
        (bytes | Point, b"17", b"17"),
        (bytes | Point, b"", b""),
        (float, 1, 1.0),
    ],
)
def test_result_is_read_as_its_annotation(caplog, annotation, value, expected):
    assert run(annotation, value)[1] == expected
    assert not caplog.records


@pytest.mark.parametrize("annotation", [Totals, Totals | None, Counts])
def test_unrelated_object_is_not_read_as_the_defaults_of_a_class(annotation):
    assert run(annotation, {"failures": 3}) == (b'{"failures":3}', muster.DecodeError)


def test_stored_result_includes_the_fields_of_a_subclass():
    assert run(Point, Pixel(1, "red"))[0] == b'{"x":1,"colour":"red"}'


@pytest.mark.parametrize(
    ("annotation", "value", "stored", "read"),
    [
        (int, "hunter2", b'"hunter2"', muster.DecodeError),
        (int, None, b"", muster.DecodeError),
        (float, 2**53 + 1, b"9007199254740993", 2.0**53),
        (bytes | None, b"", b"", None),
        (bytes | int, b"17", b"17", 17),
    ],
)
def test_mismatched_result_is_stored_intact_with_one_warning(caplog, annotation, value, stored, read):
    assert run(annotation, value) == (stored, read)
    [message] = caplog.messages
    assert "does not match its return annotation" in message
    assert "hunter2" not in message
