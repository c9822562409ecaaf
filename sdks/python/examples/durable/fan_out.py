"""A report that counts the words of several texts in parallel child jobs, and adds up their results.

Start a worker with `python -m muster work fan_out:app`, and run `python fan_out.py`.
The parent holds no slot while it waits, so this also works with `--concurrency 1`.
"""

from dataclasses import dataclass

import muster

app = muster.App()


@dataclass
class Count:
    words: int
    longest: str


@app.job("text.count")
def count(text: str) -> Count:
    words = text.split()
    return Count(len(words), max(words, key=len, default=""))


@app.job("text.report")
def report(texts: list[str]) -> Count:
    job = muster.current()
    children = [job.start(f"count-{number}", count.prepare(text=text)) for number, text in enumerate(texts)]
    counts = job.gather(children)
    return Count(sum(each.words for each in counts), max((each.longest for each in counts), key=len, default=""))


if __name__ == "__main__":
    total = report.enqueue(texts=["jobs can wait", "without a worker", "and then continue"]).result(timeout="1m")
    print(f"{total.words} words; the longest is {total.longest!r}")
