"""The application that the tests' workers run."""

import asyncio
import ctypes
import enum
import logging
import os
import signal
import subprocess
import sys
import threading
import time
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

import muster
from muster_harness import eventually

app = muster.App()
log = logging.getLogger("jobs")
IMMEDIATELY = muster.Backoff.fixed(0)


class Size(enum.Enum):
    SMALL = "small"


@dataclass
class Parcel:
    size: Size
    due: datetime
    weights: list[float]


class Declined(muster.Permanent):
    pass


@app.resource
async def process_id():
    yield os.getpid()
    print("resource closed", flush=True)


@app.middleware
def trace(job):
    if "trace" in job.metadata:
        job.log(f"before {job.metadata['trace']}")
    try:
        yield
    finally:
        if "trace" in job.metadata:
            job.log("after")


@app.job("add")
def add(a: int, b: int = 1) -> int:
    return a + b


@app.job("ship")
async def ship(parcel: Parcel) -> Parcel:
    return parcel


@app.job("close-stderr", max_attempts=1)
def close_stderr():
    sys.stderr.close()
    raise KeyError("cannot be logged")


@app.job("fail", backoff=IMMEDIATELY, max_attempts=2)
def fail(how: str):
    job = muster.current()
    if how == "large result":
        return "x" * (256 << 10)
    if how == "odd result":
        return object()
    if how == "long trace":
        raise ValueError("start " + "é" * 20_000 + " end")
    if how == "exit":
        sys.exit(3)
    if how == "snooze":
        raise muster.Snooze("1h")
    if how == "throttle":
        raise muster.Throttled(job.limit_keys[0], after="1h")
    if how == "retry":
        raise muster.Retry("later", after="1h")
    raise Declined("card 4711") if how == "permanent" else KeyError("card 4711")


@app.job("stages", backoff=IMMEDIATELY)
def stages(word: str) -> list:
    job = muster.current()
    first_run = job.step("first", lambda: job.attempt)
    log.warning("processing %s", word)
    job.progress(1, 2, unit="pages", message=word)
    add.on_success(a=job.attempt)
    if job.attempt == 1:
        job.checkpoint({"word": word})
        raise RuntimeError(word)
    return [first_run, job.resume(None)]


@app.job("async-stages", backoff=IMMEDIATELY)
async def async_stages() -> int:
    job = muster.current()
    first_run = await job.astep("first", lambda: asyncio.sleep(0, job.attempt))
    if job.attempt == 1:
        raise RuntimeError("again")
    return first_run


@app.job("relay", isolate=True)
def relay() -> str:
    return muster.current().receive("text").json(str)


@app.job("inputs")
def inputs() -> dict:
    job = muster.current()
    return {
        "parents": {name: parent.result for name, parent in job.parents.items()},
        "event": job.event and job.event.json(),
    }


@app.job("replay-of")
def replay_of() -> list:
    job = muster.current()
    return [job.is_replay, job.replay_of]


@app.job("fan-out")
def fan_out(count: int):
    muster.current().extend_batch(add.prepare(a=number) for number in range(count))


def announce(directory):
    job = muster.current()
    temporary = Path(directory, f".{job.fence}")
    temporary.write_text(str(process_id.get()))
    temporary.rename(Path(directory, f"started-{job.fence}"))


@app.job("block")
def block(directory: str, cooperative: bool = False) -> int:
    """Runs until the file `release` exists."""
    job = muster.current()
    announce(directory)
    eventually(lambda: (cooperative and job.raise_if_stopped()) or Path(directory, "release").exists())
    return job.fence


@app.job("sleep")
async def sleep(directory: str):
    announce(directory)
    await asyncio.sleep(3600)


@app.job("hold-gil")
def hold_gil(seconds: int) -> int:
    ctypes.PyDLL(None).sleep(seconds)
    return muster.current().attempt


@app.job("runaway", isolate=True, max_attempts=1)
def runaway(directory: str):
    Path(directory, "subprocess").write_text(str(subprocess.Popen(["sleep", "3600"]).pid))
    announce(directory)
    ctypes.PyDLL(None).sleep(3600)


@app.job("run-subprocess", max_attempts=1)
def run_subprocess(directory: str):
    with subprocess.Popen(["sleep", "3600"]) as process:
        Path(directory, "subprocess").write_text(str(process.pid))
        announce(directory)


@app.job("shell", max_attempts=1)
def shell(script: str) -> int:
    return subprocess.call(["/bin/sh", "-c", script])


@app.job("print-until-released", max_attempts=1)
def print_until_released(directory: str) -> None:
    announce(directory)
    released = False
    while not released:
        released = Path(directory, "release").exists()
        for stream in (sys.stdout, sys.stderr):
            print("line" * 1_000, file=stream, flush=True)


@app.job("configure-terminal", max_attempts=1)
def configure_terminal() -> int:
    """Does what ffmpeg does when it starts."""
    program = "import termios; termios.tcsetattr(0, termios.TCSANOW, termios.tcgetattr(0))"
    return subprocess.call([sys.executable, "-c", program])


async def exit_in_subtask():
    async def leave():
        sys.exit(3)

    await asyncio.create_task(leave())


subtask_exit = app.job("subtask-exit", max_attempts=1)(exit_in_subtask)
isolated_subtask_exit = app.job("isolated-subtask-exit", isolate=True, max_attempts=1)(exit_in_subtask)


def fork_and_wait(ending):
    """Returns the exit status of a child that leaves the handler in this way."""
    if pid := os.fork():
        return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    if ending == "raise":
        raise ValueError("raised in the child")
    return None if ending == "return" else sys.exit(ending)


@app.job("fork", max_attempts=1)
def fork(ending):
    return fork_and_wait(ending)


@app.job("async-fork", max_attempts=1)
async def async_fork(ending):
    return fork_and_wait(ending)


@app.job("crash", max_attempts=1)
def crash():
    os._exit(7)


@app.job("hang", max_attempts=1)
def hang(directory: str):
    announce(directory)
    threading.Event().wait()


@app.job("hang-in-threads", max_attempts=1)
async def hang_in_threads(directory: str, wait: bool) -> int:
    """Starts more calls than asyncio's default executor has threads."""
    calls = [asyncio.get_running_loop().run_in_executor(None, threading.Event().wait) for _ in range(33)]
    announce(directory)
    if wait:
        await asyncio.gather(*calls)
    return os.getpid()


@app.job("ping-in-thread")
async def ping_in_thread() -> int:
    return await asyncio.to_thread(os.getpid)


@app.job("block-loop")
async def block_loop(directory: str):
    announce(directory)
    eventually(Path(directory, "release").exists)


@app.job("block-loop-later")
async def block_loop_later() -> int:
    asyncio.get_running_loop().call_soon(threading.Event().wait)
    return os.getpid()


@app.job("ping")
async def ping() -> int:
    return os.getpid()


leaked = []


@app.job("leak")
def leak(mebibytes: int) -> int:
    leaked.append(b"x" * (mebibytes << 20))
    return os.getpid()


def interrupt_sleep():
    signal.signal(signal.SIGALRM, signal.default_int_handler)
    try:
        signal.setitimer(signal.ITIMER_REAL, 0.01)
        time.sleep(3600)
    except KeyboardInterrupt:
        return os.getpid()


@app.job("alarm", isolate=True, max_attempts=1)
def alarm() -> int:
    return asyncio.run(asyncio.sleep(0, interrupt_sleep()))


@app.job("async-alarm", isolate=True, max_attempts=1)
async def async_alarm() -> int:
    return interrupt_sleep()


@app.job("leave-alarm", isolate=True)
def leave_alarm() -> list:
    """Returns the process id and the seconds that remained of the previous alarm."""
    return [os.getpid(), signal.alarm(3600)]


@app.job("async-leave-alarm", isolate=True)
async def async_leave_alarm() -> list:
    return [os.getpid(), signal.alarm(3600)]


@app.job("orphan", max_attempts=1)
def orphan() -> int:
    """Returns the supervisor's process id once a process whose parent has exited is gone from the process table."""
    pid = int(subprocess.check_output(["sh", "-c", "sleep 0.1 > /dev/null & echo $!"]))

    def is_reaped():
        try:
            os.kill(pid, 0)
        except ProcessLookupError:
            return True

    eventually(is_reaped)
    return os.getppid()


@app.raw_handler("reverse")
def reverse(job):
    return job.payload[::-1]


app.schedule("declared", add.using(queue="unserved").prepare(a=1), cron="0 2 * * *", zone="Europe/Berlin")
