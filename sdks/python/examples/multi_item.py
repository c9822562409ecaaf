"""Jobs that process several files, and that retry only the files that failed.

Start a worker with `python -m muster work multi_item:app`, and enqueue a job with `python multi_item.py FILE...`.
If a file is missing, the attempt fails. Create the file, and the next attempt archives only that one.
"""

import functools
import gzip
import logging
import sys
from pathlib import Path

import muster

app = muster.App()
log = logging.getLogger("archive")


def archive(path: str) -> None:
    Path(f"{path}.gz").write_bytes(gzip.compress(Path(path).read_bytes()))
    log.info("Archived %s", path)


@app.job("files.archive", max_attempts=5)
def archive_files(paths: list[str]) -> None:
    job, errors = muster.current(), []
    for index, path in enumerate(paths):
        try:
            job.step(f"file-{index}", functools.partial(archive, path))
        except OSError as error:
            errors.append(error)
    if errors:
        raise muster.Retry(f"{len(errors)} of {len(paths)} files failed") from errors[0]


@app.job("files.archive-many", max_attempts=5)
def archive_many_files(paths: list[str]) -> None:
    """Uses a checkpoint, because a job can have only 1,000 steps. The checkpoint lists the files that remain."""
    job, errors = muster.current(), []
    remaining = job.resume(list(range(len(paths))))
    for index in remaining.copy():
        job.raise_if_stopped()
        try:
            archive(paths[index])
        except OSError as error:
            errors.append(error)
        else:
            remaining.remove(index)
            job.checkpoint(remaining)
    if errors:
        raise muster.Retry(f"{len(errors)} of {len(paths)} files failed") from errors[0]


if __name__ == "__main__":
    files = [str(Path(name).resolve()) for name in sys.argv[1:]]
    definition = archive_files if len(files) <= 100 else archive_many_files
    definition.enqueue(paths=files).result(timeout="5m")
    print(f"Archived {len(files)} files")
