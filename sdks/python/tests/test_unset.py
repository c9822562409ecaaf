"""A handler receives Pydantic arguments with the same `model_fields_set` as the caller's."""

import json
import random
from dataclasses import dataclass
from typing import Any
from uuid import UUID, uuid4

import psycopg
import pytest
from pydantic import BaseModel, ConfigDict, Field, RootModel, create_model

import muster
from harness import TESTS, WorkerProcess
from muster import _unset, testing
from muster_harness import TIMEOUT


class Patch(BaseModel):
    model_config = ConfigDict(frozen=True, extra="allow")

    name: str | None = None
    email: str | None = Field(None, alias="Email")
    token: str = Field("", exclude=True)


class Request(BaseModel):
    id: UUID = Field(default_factory=uuid4)
    tags: list[str] = []
    patches: dict[int, Patch] = {}


@dataclass
class Envelope:
    patch: Patch


app = muster.App()
NAMED, CLEARED = Patch(name="Ada"), Patch(Email=None)
# Describes the argument `value=NAMED`.
ENTRY_OF_0_4 = "99e77d89eJyrVtIrS8wpTVWyqlbSVbKKVkrNTczMUYqtrQUAbf4IaQ=="


@app.job("update")
def update(patch: Patch) -> dict[str, Any]:
    if patch.name == "fail":
        raise muster.Permanent("rejected")
    return patch.model_dump(exclude_unset=True)


def define(annotation, **options):
    """Returns an application, its job, and the list to which the handler appends its argument."""
    app, received = muster.App(unset_in_payload=True), []

    def handler(value):
        received.append(value)

    handler.__annotations__["value"] = annotation
    return app, app.job("echo", **options)(handler), received


def deliver(annotation, value, **options):
    app, job, received = define(annotation, **options)
    testing.run(app, job.prepare(value))
    return received[0]


def sent(job, app=app):
    with testing.record(app) as recorder:
        app.enqueue(job)
    return recorder.jobs[0]


def test_nested_models_keep_their_unset_fields():
    request = Request(patches={2: NAMED, 1: CLEARED, 3: Patch(token="", extra=1)})
    request.tags.append("changed in place")
    received = deliver(Request, request)
    assert (received, received.model_fields_set) == (request, {"patches"})
    assert [patch.model_fields_set for patch in received.patches.values()] == [{"name"}, {"email"}, {"token", "extra"}]


@pytest.mark.parametrize(
    ("annotation", "value", "models"),
    [
        (RootModel[list[Patch]], RootModel[list[Patch]]([NAMED, CLEARED]), lambda value: value.root),
        (frozenset[Patch], frozenset([NAMED, CLEARED]), lambda value: sorted(value, key=repr)),
        (list[Envelope], [Envelope(NAMED), Envelope(CLEARED)], lambda value: [item.patch for item in value]),
        (Request, {"patches": {1: NAMED, 2: CLEARED}}, lambda value: value.patches.values()),
    ],
)
def test_models_in_containers_keep_their_unset_fields(annotation, value, models):
    assert [patch.model_fields_set for patch in models(deliver(annotation, value))] == [{"name"}, {"email"}]


def test_payload_includes_the_defaults_and_metadata_is_added_only_if_needed():
    assert sent(update.prepare(NAMED)).payload == b'{"patch":{"name":"Ada","Email":null}}'
    assert list(update.prepare(NAMED)._spec.metadata) == ["muster-unset"]
    assert not update.prepare(Patch(name="Ada", Email=None))._spec.metadata


def test_recorded_jobs_do_not_show_the_entry():
    assert sent(update.using(metadata={"user": "1"}).prepare(NAMED)).metadata == {"user": "1"}


def test_cycle_in_a_private_attribute_is_not_followed():
    class Node(BaseModel):
        name: str = ""
        _owner: Any = None

        def model_post_init(self, _):
            self._owner = self

    assert deliver(Node, {"name": "root"}).name == "root"


def test_duplicates_in_a_set_do_not_unset_fields_of_other_models():
    second = Patch(name="Zoe", Email="z@example.com")
    received = {patch.name: patch for patch in deliver(frozenset[Patch], [NAMED, NAMED, second])}
    assert received["Zoe"].model_fields_set == {"name", "email"}


def test_hooks_and_handlers_do_not_see_the_entry():
    app, job, received = define(Patch)
    app.before_enqueue(lambda _, metadata: metadata.clear())

    @app.middleware
    def check(context):
        assert context.metadata == {}
        yield

    testing.run(app, job.prepare(NAMED))
    assert received[0].model_fields_set == {"name"}


def test_worker_with_another_version_of_the_model():
    newer = create_model("Patch", added=(int, 0), email=(str | None, Field(None, alias="Email")), name=(str, ""))
    app, _, received = define(newer)
    testing.run(app, define(Patch)[1].prepare(NAMED))
    assert received[0].model_fields_set == {"name"}


def test_long_list_of_similar_models_fits():
    assert deliver(list[Patch], [NAMED] * 5_000 + [CLEARED])[-1].model_fields_set == {"email"}


@pytest.mark.parametrize(
    ("count", "options"),
    [
        (5_000, {}),
        (5_000, {"compress": True}),
        (1, {"metadata": {str(key): "" for key in range(16)}}),
        (1, {"tags": ["x" * 1_000]}),
    ],
)
def test_unset_fields_that_exceed_the_metadata_limits_are_preserved(count, options):
    patches = random.Random(1).choices([NAMED, CLEARED], k=count)
    received = deliver(list[Patch], patches, **options)
    assert [patch.model_fields_set for patch in received] == [patch.model_fields_set for patch in patches]


def test_payload_that_carries_the_unset_fields_is_the_same_json():
    payload = sent(update.using(tags=["x" * 1_000]).prepare(NAMED), muster.App(unset_in_payload=True)).payload
    assert json.loads(payload) == {"patch": {"name": "Ada", "Email": None}}


def test_payload_bytes_do_not_change_by_default(caplog):
    _unset._warn.cache_clear()
    for _ in range(2):
        assert sent(update.using(tags=["x" * 1_000]).prepare(NAMED)).payload == sent(update.prepare(NAMED)).payload
    assert caplog.text.count("set unset_in_payload=True") == 1


@app.job("update_both")
def update_both(first: Patch, second: Patch, fail: bool = False) -> list[list[str]]:
    if fail:
        raise muster.Permanent("rejected")
    return [sorted(patch.model_fields_set) for patch in (first, second)]


def test_merge_preserves_the_unset_fields_of_unchanged_arguments(cluster, queue, tmp_path):
    app.configure(address=cluster.address, timeout=TIMEOUT, attempt_timeout=TIMEOUT)
    with WorkerProcess(tmp_path, "-q", queue, target="test_unset:app", MUSTER_ADDRESS=cluster.address):
        first = Patch(name="é\0", extra=[2**70, 1e-7])
        dead = update_both.using(queue=queue).enqueue(first, NAMED, fail=True).wait(TIMEOUT)
        [group] = [group for group in cluster.json("dead", "groups") if group["kind"] == update_both.kind]
        cluster.cli("dead", "redrive", "--group", group["group"], "--merge", '{"fail":false,"second":{"Email":"a"}}')
        [redriven] = [each for each in app.list_jobs(queue=queue) if each.enqueued_at > dead.enqueued_at]
        assert app.handle(redriven.id).result(TIMEOUT) == [["extra", "name"], ["email", "name"]]


@pytest.mark.parametrize(("name", "fields"), [("Ada", {"name"}), ("Zoe", {"name", "email"})])
@pytest.mark.parametrize("entry", [ENTRY_OF_0_4, None], ids=["0.4", "current"])
def test_worker_warns_only_about_a_changed_argument(caplog, entry, name, fields):
    app, job, received = define(Patch)
    metadata = {_unset.KEY: entry or job.prepare(NAMED)._spec.metadata[_unset.KEY]}
    testing.run(app, muster.NewJob("echo", {"value": {"name": name, "Email": None}}, metadata=metadata))
    assert received[0].model_fields_set == fields
    assert ("argument 'value'" in caplog.text) == (name == "Zoe")


def test_argument_checksums_do_not_displace_the_entry():
    app, job, received = define(Patch, metadata={"x": "x" * (1_023 - len(_unset.KEY + ENTRY_OF_0_4))})
    app.configure(unset_in_payload=False)
    testing.run(app, job.prepare(NAMED))
    assert received[0].model_fields_set == {"name"}


def test_new_job_warns_once_about_unset_fields(caplog):
    muster.NewJob("untyped", {"patch": Patch(name="Ada", Email=None, token="")})
    assert not caplog.text
    for _ in range(2):
        muster.NewJob("untyped", {"patches": [Envelope(NAMED)]})
    assert caplog.text.count("muster.NewJob") == 1


def test_corrupt_entry_fails_the_job():
    job = update.prepare(NAMED)
    entry = job._spec.metadata["muster-unset"]
    corrupt = muster.NewJob("update", sent(job).payload, metadata={"muster-unset": entry[:-8]})
    assert type(testing.run(app, corrupt, check=False).exception).__name__ == "InvalidPayload"


def test_entry_is_encrypted_with_the_payload(monkeypatch):
    vectors = json.loads((TESTS.parents[1] / "conformance/encryption-vectors.json").read_text(encoding="utf-8"))
    app, job, received = define(Patch)
    app.configure(keyring=muster.Keyring(json.dumps(vectors["keyring"])), tenant="shop")
    entries = []
    with monkeypatch.context() as patch, testing.record(app):
        patch.setattr(_unset, "attach", lambda _spec, value, encrypt, _extends: entries.append(encrypt(value)))
        app.enqueue_many([job.prepare(NAMED)] * 2)
    first, second = entries
    assert first.startswith("encrypted;") and first != second
    testing.run(app, job.prepare(NAMED))
    testing.run(app, job.using(tags=["x" * 1_000]).prepare(NAMED))
    assert [patch.model_fields_set for patch in received] == [{"name"}] * 2


def test_every_way_to_enqueue_preserves_unset_fields(cluster, postgres, queue, tmp_path):
    app.configure(address=cluster.address, timeout=TIMEOUT, attempt_timeout=TIMEOUT)
    job = update.using(queue=queue)
    flow = muster.Workflow("unset")
    flow.add("update", job.prepare(NAMED))
    app.set_schedule(queue, job.prepare(NAMED), every="365d")
    handles = [job.using(key=queue).enqueue(NAMED), app.trigger_schedule(queue)]
    app.delete_schedule(queue)
    # A producer that sends no entry, such as one of release 0.3, still sends a duplicate.
    assert job.using(key=queue).enqueue(Patch(name="Ada", Email=None)).id == handles[0].id
    with psycopg.connect(postgres.url) as connection:
        handles.append(app.outbox(connection).enqueue(job.prepare(NAMED)))
    with WorkerProcess(tmp_path, "-q", queue, target="test_unset:app", MUSTER_ADDRESS=cluster.address):
        handles.append(app.handle(app.run_workflow(flow).wait(TIMEOUT).jobs["update"].job_id))
        assert [handle.result(TIMEOUT) for handle in handles] == [{"name": "Ada"}] * 4
        assert handles[0].replay().result(TIMEOUT) == {"name": "Ada"}

        # The entry does not apply to a payload that an operator has replaced.
        dead = job.enqueue(Patch(name="fail")).wait(TIMEOUT)
        [group] = [group for group in cluster.json("dead", "groups") if group["kind"] == update.kind]
        cluster.cli("dead", "redrive", "--group", group["group"], "--payload", '{"patch": {"Email": "a@example.com"}}')
        [redriven] = [each for each in app.list_jobs(queue=queue) if each.enqueued_at > dead.enqueued_at]
        assert app.handle(redriven.id).result(TIMEOUT) == {"email": "a@example.com"}
