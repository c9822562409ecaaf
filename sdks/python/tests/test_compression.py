"""Payload compression. Its combination with encryption is in test_security.py."""

import os

import pytest
import zstandard

import jobs
import muster
from muster._compression import decompress
from muster_harness import TIMEOUT


def test_payload_larger_than_the_tenant_limit(app, shared_worker):
    payload = b'{"a": 1}' + b" " * (20 << 20)
    handle = app.enqueue(muster.NewJob("add", payload, compress=True))
    assert handle.result(TIMEOUT) == 2
    assert handle.get().payload == payload


def test_option_of_a_definition_and_of_an_event(app, queue):
    stages, word = jobs.stages.using(queue=queue, compress=True), "a" * 1_000
    app.set_event_rule("compressed", event="compressed", kind="stages", queue=queue)
    published = app.handle(app.publish("compressed", {"word": word}, compress=True).jobs["compressed"])
    for handle in (stages.enqueue(word), published):
        job = handle.get()
        assert word.encode() in job.payload and len(job._message.payload.data) < 100
    for handle in (stages.enqueue("too short to shrink"), stages.using(compress=False).enqueue(word)):
        job = handle.get()
        assert (job._message.payload.data, job._message.payload.encoding) == (job.payload, 0)


def test_limits_and_invalid_options(app):
    with pytest.raises(muster.InvalidArgument, match="payload: expected at most 67108864 bytes before compression"):
        muster.NewJob("add", bytes((64 << 20) + 1), compress=True)
    with pytest.raises(muster.InvalidArgument, match="compress: expected True or False"):
        jobs.add.using(compress="zstd")
    with pytest.raises(muster.InvalidArgument, match="cannot have the option compress"):
        app.set_event_rule("rule", event="event", kind="add", compress=True)


def test_several_frames_and_truncated_data():
    first, second = os.urandom(5_000), b"a" * 300_000
    data = zstandard.compress(first) + zstandard.ZstdCompressor(write_content_size=False).compress(second)
    assert decompress(data) == first + second
    for length in (0, 3, 2_000, len(data) - 1):
        with pytest.raises(muster.DecodeError, match="truncated"):
            decompress(data[:length])
