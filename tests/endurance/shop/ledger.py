"""Records side effects in a file that all processes append to, independently of the cluster."""

import json
import os
import time

_FILE = os.open(os.environ["SHOP_LEDGER"], os.O_WRONLY | os.O_APPEND)


def record(event: str, item: str) -> None:
    entry = {"event": event, "item": item, "process": os.environ["SHOP_PROCESS"], "time": time.time()}
    os.write(_FILE, json.dumps(entry).encode() + b"\n")
