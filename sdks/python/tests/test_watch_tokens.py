"""Watch tokens, presented over HTTP as a browser would."""

import asyncio
import urllib.error
import urllib.request
from datetime import datetime, timedelta, timezone

import pytest

import jobs
import muster
from muster_harness import TIMEOUT


def cancel_with(cluster, token):
    request = urllib.request.Request(f"{cluster.address}/watch/cancel", b"", {"Authorization": f"Bearer {token.token}"})
    urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=TIMEOUT).close()


@pytest.fixture(params=["job", "batch", "workflow"])
def handle(request, app, queue):
    add = jobs.add.using(queue=queue)
    if request.param == "job":
        return add.enqueue(a=1)
    if request.param == "batch":
        batch = app.open_batch()
        add.using(batch=batch.id).enqueue(a=1)
        return batch
    flow = muster.Workflow()
    flow.add("only", add.prepare(a=1))
    return app.run_workflow(flow)


def test_token_has_the_requested_lifetime_and_rights(cluster, handle):
    before = datetime.now(timezone.utc)
    watching, cancelling = handle.watch_token(), asyncio.run(handle.awatch_token(ttl="10h", allow_cancel=True))
    assert [round((token.expires_at - before) / timedelta(minutes=15)) for token in (watching, cancelling)] == [1, 40]
    assert watching.token not in repr(watching)
    with pytest.raises(urllib.error.HTTPError, match="403"):
        cancel_with(cluster, watching)
    cancel_with(cluster, cancelling)
    assert handle.wait(TIMEOUT).state == "cancelled"


def test_bad_input(app, cluster, queue):
    handle = jobs.add.using(queue=queue).enqueue(a=1)
    for options in ({"ttl": "25h"}, {"ttl": 0.5}, {"allow_cancel": "no"}):
        with pytest.raises(muster.InvalidArgument) as error:
            handle.watch_token(**options)
        assert [error.value.field] == list(options)
    cluster.cli("tenant", "create", "watchers")
    with pytest.raises(muster.NotFound):
        muster.Client(address=cluster.address, tenant="watchers").handle(handle.id).watch_token()
    assert jobs.add.using(queue=queue, tenant="watchers").enqueue(a=1).watch_token().token
