"""Reads the spans that traced_jobs.py exports."""

import json


def read_spans(directory):
    return [json.loads(line) for file in directory.glob("spans-*") for line in file.read_text().splitlines()]


def paths(spans, name):
    """Returns the names from the root to each span with this name."""
    by_id = {(span["context"]["trace_id"], span["context"]["span_id"]): span for span in spans}

    def path(span):
        parent = by_id.get((span["context"]["trace_id"], span["parent_id"]))
        return [*(path(parent) if parent else ()), span["name"]]

    return [" > ".join(path(span)) for span in spans if span["name"] == name]
