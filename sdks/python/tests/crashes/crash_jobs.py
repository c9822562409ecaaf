"""Healthy jobs, and jobs that harm their process or worker."""

import asyncio
import ctypes
import os
import signal
import threading
import time

import muster

app = muster.App()


@app.job("healthy")
def healthy(seconds: float):
    time.sleep(seconds)


@app.job("healthy-async")
async def healthy_async(seconds: float):
    await asyncio.sleep(seconds)


@app.job("healthy-isolated", isolate=True)
def healthy_isolated(seconds: float):
    time.sleep(seconds)


@app.job("segfault")
def segfault():
    ctypes.string_at(0)


@app.job("kill-worker")
def kill_worker():
    os.kill(os.getppid(), signal.SIGKILL)
    threading.Event().wait()


# A worker waits for a blocked process until a job in it reaches its timeout, which is 10 minutes by default.
@app.job("block-loop", timeout="10s")
async def block_loop():
    threading.Event().wait()


@app.job("hold-gil", timeout="10s")
def hold_gil():
    ctypes.PyDLL(None).sleep(3600)
