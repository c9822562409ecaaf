"""Exceptions with which a handler chooses how its attempt ends. Any other exception is a retryable failure."""

from __future__ import annotations

from ._values import MONTH, Duration, seconds


class Permanent(Exception):
    """Fails the job without further attempts. The name of a subclass becomes the error class."""


class Retry(Exception):
    """Fails the attempt. `after` replaces the job's backoff."""

    def __init__(self, message: str = "", *, after: Duration | None = None) -> None:
        super().__init__(message)
        self.after = None if after is None else _delay(after)


class Snooze(Exception):
    """Runs the job again after a delay, without counting the attempt."""

    def __init__(self, after: Duration, message: str = "snoozed by the handler") -> None:
        super().__init__(message)
        self.after = _delay(after)


class Throttled(Exception):
    """Pauses all jobs with the limit key `key`, which this job must have, without counting the attempt."""

    def __init__(self, key: str, *, after: Duration = 1, message: str = "") -> None:
        super().__init__(message or f"{key} is throttled")
        self.key = key
        self.after = max(_delay(after), 0.001)


class Stopped(BaseException):
    """Raised by `Context.sleep` and `Context.raise_if_stopped` when the attempt must stop.

    Like `asyncio.CancelledError`, it is not caught by `except Exception`.
    """


def _delay(value: Duration) -> float:
    # The delay often comes from a Retry-After header, so an excessive one is capped instead of rejected.
    return min(seconds("after", value, 0, float("inf")), MONTH)


class Encrypted(Exception):
    """The payload cannot be decrypted. The job is retried, because another worker may have the key."""


class NoOutcome(Exception):
    """A group handler returned without setting the outcome of this job."""


class InvalidPayload(Permanent):
    """The payload does not match the handler's parameters."""


class ResultInvalid(Permanent):
    """The result cannot be serialised without changing it."""


class ResultTooLarge(Permanent):
    """The result exceeds 64 KiB."""


class CheckpointTooLarge(Permanent):
    """The checkpoint exceeds 64 KiB."""


class StepUnreadable(Permanent):
    """A step's result cannot be serialised, or does not have the expected type."""


class StepNotKept(Permanent):
    """A step's name was used twice, or the cluster rejected its name or size and would do so again."""


class ChildRefused(Permanent):
    """A child job is invalid, or there are too many."""
