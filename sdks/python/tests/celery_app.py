"""An ordinary Celery application. Nothing but its settings refers to Muster."""

import json
import os
import signal
import subprocess
from pathlib import Path

from celery import Celery, Task, chord, signals
from celery.backends.base import KeyValueStoreBackend
from celery.exceptions import Reject
from celery.worker.control import control_command
from kombu import Exchange, Queue

from muster_harness import eventually

BACKEND = "muster.celery:Backend"


def create_app(options, backend=BACKEND, **settings):
    return Celery(
        "test",
        broker_transport="muster.celery:Transport",
        result_backend=backend,
        broker_transport_options=options,
        result_chord_retry_interval=0.2,
        worker_lost_wait=1,
        worker_direct=True,
        task_queues=[Queue("celery"), Queue("mail", Exchange("topics", type="topic"), routing_key="mail.#")],
        **settings,
    )


app = create_app(json.loads(os.environ.get("TRANSPORT_OPTIONS", "{}")), os.environ.get("RESULT_BACKEND", BACKEND))


class Declined(Exception):
    pass


class UnreachableBackend(KeyValueStoreBackend):
    def get(self, *_):
        raise ConnectionRefusedError("the result backend is down")

    set = get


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
def decline(*_, crash=False):
    raise Declined("card declined", 402)


class DeadLettering(Task):
    def on_failure(self, *_):
        self.signature_from_request().apply_async(countdown=3_600)


@app.task(base=DeadLettering)
def decline_and_park():
    raise Declined("card declined", 402)


@app.task(bind=True, max_retries=2)
def flaky(self, failures):
    if self.request.retries < failures:
        raise self.retry(exc=Declined("try again"), countdown=0)
    return self.request.retries


@app.task(bind=True)
def replaced(self, number):
    return self.replace(add.s(number, 1))


@app.task(bind=True)
def replace_with(self, replacement):
    return self.replace(app.signature(replacement))


@app.task
def touch(*_, path):
    Path(path).touch()


@app.task(bind=True)
def block(self, directory):
    self.update_state(state="PROGRESS", meta={"done": 1})
    Path(directory, f"started-{os.getpid()}").touch()
    eventually(Path(directory, "release").exists)
    return os.getpid()


def append(path, line):
    with open(path, "a") as file:
        print(line, file=file)


@control_command()
def remember(_state, path, line):
    append(path, line)
    return {"ok": line}


@control_command()
def long_reply(_state, length):
    return {"ok": "x" * length}


@app.task
def note(*_, path, line):
    append(path, line)


def requeue(self, path):
    redelivered = self.request.delivery_info["redelivered"]
    append(path, redelivered)
    if not redelivered:
        raise Reject("not yet", requeue=True)
    return "redelivered"


requeue_late = app.task(requeue, name="requeue_late", bind=True, acks_late=True)
requeue_early = app.task(requeue, name="requeue_early", bind=True)


@app.task
def refuse():
    raise Reject("never")


class OwnStrategy(Task):
    """Handles messages without Celery's request callbacks, as celery-batches does."""

    def Strategy(self, task, app, consumer):
        def receive(message, *_):
            [action], _, _ = message.payload
            if action == "ack" or message.delivery_info["redelivered"]:
                consumer.call_soon(message.ack)
            else:
                consumer.call_soon(message.reject, requeue=action == "requeue")

        return receive


@app.task(base=OwnStrategy)
def batched(action):
    raise AssertionError("the strategy does not run the task")


@app.task(bind=True)
def on_release(self, directory, action):
    """Waits until the test creates the file `release`, then returns, raises or retries."""
    append(Path(directory, "runs"), action)
    eventually(Path(directory, "release").exists)
    if action == "raise":
        raise Declined("card declined")
    if action == "retry" and not self.request.retries:
        raise self.retry(countdown=0)
    return action


@app.task(bind=True)
def retry_second_run(self, path):
    append(path, "run")
    if Path(path).read_text().count("run") == 2:
        raise self.retry(countdown=0)
    return 3


def block_first_run(self, status, result, task_id, arguments, *_):
    if Path(arguments[0]).read_text().count("run") == 1:
        signal.pause()


@app.task(after_return=block_first_run)
def linger_once(path):
    append(path, "run")
    return 3


@app.task(bind=True)
def stop_processes(self, pids):
    """Causes an outage during its first run."""
    for pid in [] if self.request.delivery_info["redelivered"] else pids:
        os.kill(pid, signal.SIGSTOP)
    return "finished"


@app.task(bind=True)
def administer(self, binary, address, arguments):
    """Runs a command of the CLI during its first run."""
    if not self.request.delivery_info["redelivered"]:
        subprocess.run([binary, *arguments], env={**os.environ, "MUSTER_ADDRESS": address}, check=True)


@app.task
def kill(victim, path):
    append(path, victim)
    os.kill(os.getppid() if victim == "parent" else os.getpid(), signal.SIGKILL)
    signal.pause()


@app.task
def leave():
    raise SystemExit(3)


def hold(directory, name):
    append(Path(directory, "runs"), name)
    eventually(Path(directory, "release").exists)


hourly = app.task(hold, name="hourly", rate_limit="1/h")
frequent = app.task(hold, name="frequent", rate_limit="4/s")


@app.task(bind=True)
def head(self, directory, action, crash=False):
    """The first run waits for the file `release`. With `crash`, it kills its process before its job is reported."""
    path = str(Path(directory, "steps"))
    first = not (self.request.delivery_info["redelivered"] or self.request.retries)
    append(Path(directory, "runs"), action)
    if first:
        eventually(Path(directory, "release").exists)
    if action == "progress":
        self.update_state(state="PROGRESS")
    if action == "raise" and first:
        raise Declined("card declined")
    if (action == "retry" and not self.request.retries) or (action == "retry once" and first):
        raise self.retry(countdown=0)
    if action == "replace" or (action == "replace once" and first):
        return self.replace(note.si(path=path, line="replacement"))
    if action == "replace with chord":
        return self.replace(chord([note.si(path=path, line="new header")], note.si(path=path, line="new body")))
    return action


@app.task(bind=True)
def poll(self, path, remaining):
    """Retries without using up `max_retries`."""
    append(path, remaining)
    if remaining:
        self.request.retries = 0
        raise self.retry((path, remaining - 1), countdown=0)


@app.task(bind=True)
def split(self, items):
    """Returns the first item, and sends a retry for each other item."""
    for item in items[1:]:
        self.retry(([item],), countdown=0, throw=False)
    return items[0]


@app.task
def fan_out(path, count):
    for number in range(count):
        note.delay(path=path, line=number)


@app.task
def note_result(result, path):
    append(path, result)


@app.task
def note_failure(task_id):
    """Celery sends an error callback as a task if it takes only the task id."""
    append("errors", task_id)


@app.task(bind=True)
def freeze_worker(self, path):
    """The first run stops the worker's main process, and never returns."""
    if not self.request.delivery_info["redelivered"]:
        os.kill(os.getppid(), signal.SIGSTOP)
        append(path, "frozen")
        signal.pause()


@signals.task_postrun.connect
def crash_before_report(task, kwargs, **_):
    if kwargs.get("crash") and not (task.request.delivery_info["redelivered"] or task.request.retries):
        os.kill(os.getpid(), signal.SIGKILL)
