"""A trip whose bookings are cancelled in reverse order if a later booking fails.

Start a worker with `python -m muster work saga:app`, and run `python saga.py Lisbon` or `python saga.py Atlantis`.
Each booking and cancellation is a child job, so it has its own retries.
"""

import sys

import muster

app = muster.App()


class SoldOut(muster.Permanent):
    pass


@app.job("trip.book", max_attempts=5)
def book(item: str, city: str) -> str:
    if (item, city) == ("car", "Atlantis"):
        raise SoldOut(f"no car is available in {city}")
    print(f"Booked a {item} in {city}", flush=True)
    return f"{item}-{city.lower()}"


@app.job("trip.cancel")
def cancel(booking: str) -> None:
    print(f"Cancelled {booking}", flush=True)


@app.job("trip.plan")
def plan(city: str) -> list[str]:
    job = muster.current()
    bookings: list[str] = []
    try:
        for item in ("flight", "hotel", "car"):
            bookings.append(job.call(f"book-{item}", book.prepare(item=item, city=city)))
    except muster.ChildFailed:
        for booking in reversed(bookings):
            job.call(f"cancel-{booking}", cancel.prepare(booking=booking))
        raise
    return bookings


if __name__ == "__main__":
    try:
        print("Booked", ", ".join(plan.enqueue(city=sys.argv[1]).result(timeout="1m")))
    except muster.JobFailed as failure:
        print("The trip was not booked:", failure.job.error.message)
