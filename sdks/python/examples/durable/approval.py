"""An expense that waits up to three days for an approval, with a reminder after each day.

Start a worker with `python -m muster work approval:app`, and run `python approval.py`.
While the job waits, it holds no worker slot, and you can stop and restart the worker.
"""

import functools
from dataclasses import dataclass

import muster

app = muster.App()


@dataclass
class Decision:
    approved: bool
    by: str


def send_mail(text: str) -> None:
    print(f"Mail: {text}", flush=True)


@app.job("expense.review")
def review(expense: int) -> str:
    job = muster.current()
    job.step("ask", lambda: send_mail(f"Please review expense {expense} (job {job.id})"))
    for day in (1, 2, 3):
        if signal := job.receive("decision", timeout="1d"):
            decision = signal.json(Decision)
            return f"{'approved' if decision.approved else 'rejected'} by {decision.by}"
        if day < 3:
            job.step(f"remind-{day}", functools.partial(send_mail, f"Reminder {day} for expense {expense}"))
    return "not reviewed in time"


def decide(job_id: str, decision: Decision) -> None:
    """Your web application calls this when the reviewer submits the form."""
    app.handle(job_id).signal("decision", decision)


if __name__ == "__main__":
    handle = review.enqueue(expense=17)
    decide(handle.id, Decision(approved=True, by="Ada"))
    print(f"Expense 17 was {handle.result(timeout='1m')}")
