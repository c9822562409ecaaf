"""Schedule options and their translation into a `Schedule`."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Any, Literal, TypedDict

from . import _values as check
from ._errors import InvalidArgument
from ._options import NewJob, enum_choices, forbid
from ._proto import schedules_pb2 as pb
from ._values import DAY, MONTH, Duration


class ScheduleOptions(TypedDict, total=False):
    """The options of a schedule. Exactly one of `cron` and `every` is required."""

    cron: str
    every: Duration
    zone: str
    starts_at: datetime
    ends_at: datetime
    jitter: Duration
    except_calendars: Sequence[str]
    overlap: Literal["skip", "buffer_one", "buffer_all", "cancel_running", "allow"]
    #: Which missed ticks run late: none, the last one, or up to this number of them.
    catch_up: Literal["none", "last"] | int
    catch_up_within: Duration


def build_schedule(name: str, job: NewJob[Any], options: ScheduleOptions) -> pb.Schedule:
    """Returns the schedule without its job."""
    for option in options.keys() - ScheduleOptions.__annotations__.keys():
        raise InvalidArgument(option, f"unknown option; the options are {', '.join(ScheduleOptions.__annotations__)}")
    if ("cron" in options) == ("every" in options):
        raise InvalidArgument("cron", "exactly one of cron and every is required")
    forbid("job", check.instance("job", job, NewJob)._spec, "id", "key", "run_at")
    schedule = pb.Schedule(
        name=check.name("name", name),
        cron=check.text("cron", options.get("cron", ""), 1_024),
        every=check.optional_duration("every", options.get("every"), 1, 366 * DAY),
        zone=check.text("zone", options.get("zone", ""), 128),
        starts_at=check.timestamp("starts_at", options["starts_at"]) if "starts_at" in options else None,
        ends_at=check.timestamp("ends_at", options["ends_at"]) if "ends_at" in options else None,
        jitter=check.optional_duration("jitter", options.get("jitter"), 0, DAY),
        overlap=check.choice(
            "overlap", options.get("overlap", "skip"), enum_choices(pb.OverlapPolicy, "OVERLAP_POLICY_")
        ),
    )
    calendars = check.items("except_calendars", options.get("except_calendars", ()), 8)
    getattr(schedule, "except").extend(check.name("except_calendars", calendar) for calendar in calendars)
    catch_up = options.get("catch_up", "last")
    if isinstance(catch_up, str):
        policies = {"none": pb.CatchUp.POLICY_NONE, "last": pb.CatchUp.POLICY_LAST}
        schedule.catch_up.policy = check.choice("catch_up", catch_up, policies)
    else:
        schedule.catch_up.policy = pb.CatchUp.POLICY_ALL
        schedule.catch_up.max = check.integer("catch_up", catch_up, 1, 1_000)
    if "catch_up_within" in options:
        schedule.catch_up.within.CopyFrom(check.duration("catch_up_within", options["catch_up_within"], 0.001, MONTH))
    return schedule
