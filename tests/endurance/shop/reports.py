"""A Celery chain that renders and publishes a report."""

import time

from celery import Celery

from ledger import record

RENDER_SECONDS = 0.2

# Unlike `muster://` URLs, these settings also work in release 0.4.
app = Celery("reports", backend="muster.celery:Backend")
app.conf.broker_transport = "muster.celery:Transport"
app.conf.broker_transport_options = {"tenant": "reports", "discover": False, "timeout": "2m"}


@app.task(name="report.render")
def render(report: str) -> str:
    time.sleep(RENDER_SECONDS)
    record("rendered", report)
    return report


@app.task(name="report.publish")
def publish(report: str) -> None:
    record("published", report)
