"""Logging in debug mode."""

import asyncio
import logging
import threading

import pytest

import muster
from muster import testing
from muster_harness import TIMEOUT

app = muster.App()
log = logging.getLogger("debugged")
both_running = threading.Barrier(2, timeout=TIMEOUT)
ALL_LINES = ["DEBUG debugged: detail", "INFO debugged: summary", "WARNING debugged: problem"]


def log_at_each_level():
    log.log(5, "trace")
    log.debug("detail")
    log.info("summary")
    log.warning("problem")


@app.job("concurrent")
def concurrent() -> bool:
    both_running.wait()
    log_at_each_level()
    enabled = log.isEnabledFor(logging.DEBUG)
    both_running.wait()
    return enabled


@app.job("coroutine")
async def coroutine():
    await asyncio.to_thread(log_at_each_level)


@pytest.fixture(autouse=True)
def application_log(caplog):
    caplog.set_level(logging.WARNING)
    caplog.handler.setLevel(logging.NOTSET)
    return lambda: [record.message for record in caplog.records if record.name == log.name]


def test_only_the_debugged_job_logs_below_the_level(muster_server, application_log):
    methods = dict(vars(logging.Logger))
    muster_server.work(app)
    debugged, ordinary = concurrent.using(debug=True, metadata={"a": "b"}).enqueue(), concurrent.enqueue()
    muster_server.drain()
    assert (debugged.get().history[0].log, debugged.get().result) == (ALL_LINES, True)
    assert (ordinary.get().history[0].log, ordinary.get().result) == (ALL_LINES[2:], False)
    assert debugged.get().metadata == {"a": "b", "muster-debug": "true"}
    assert application_log() == ["problem", "problem"]
    assert vars(logging.Logger) == methods


def test_async_handler(application_log):
    assert testing.run(app, coroutine.using(debug=True).prepare()).log == ALL_LINES
    assert testing.run(app, coroutine.using(debug=False).prepare()).log == ALL_LINES[2:]
    assert application_log() == ["problem", "problem"]


@pytest.mark.parametrize(
    ("name", "value", "lines"),
    [
        ("filters", [lambda record: record.msg != "detail"], ALL_LINES[1:]),
        ("propagate", False, []),
        ("disabled", True, []),
    ],
)
def test_settings_of_the_logger_still_apply(monkeypatch, name, value, lines):
    monkeypatch.setattr(log, name, value)
    assert testing.run(app, coroutine.using(debug=True).prepare()).log == lines
