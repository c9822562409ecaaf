"""An ordinary Celery application. Nothing but its settings refers to Muster."""

import json
import os
from pathlib import Path

from celery import Celery
from harness import eventually
from kombu import Exchange, Queue


def create_app(options, **settings):
    return Celery(
        "test",
        broker_transport="muster.celery:Transport",
        result_backend="muster.celery:Backend",
        broker_transport_options=options,
        result_chord_retry_interval=0.2,
        worker_lost_wait=1,
        task_queues=[Queue("celery"), Queue("mail", Exchange("topics", type="topic"), routing_key="mail.#")],
        **settings,
    )


app = create_app(json.loads(os.environ.get("TRANSPORT_OPTIONS", "{}")))


class Declined(Exception):
    pass


@app.task
def add(a, b):
    return a + b


@app.task(name="numbers:total")
def total(numbers):
    return sum(numbers)


@app.task
def text(length):
    return "x" * length


@app.task
def decline(*_):
    raise Declined("card declined", 402)


@app.task(bind=True, max_retries=2)
def flaky(self, failures):
    if self.request.retries < failures:
        raise self.retry(exc=Declined("try again"), countdown=0)
    return self.request.retries


@app.task(bind=True)
def replaced(self, number):
    return self.replace(add.s(number, 1))


@app.task
def touch(*_, path):
    Path(path).touch()


@app.task(bind=True)
def block(self, directory):
    self.update_state(state="PROGRESS", meta={"done": 1})
    Path(directory, f"started-{os.getpid()}").touch()
    eventually(Path(directory, "release").exists)
    return os.getpid()
