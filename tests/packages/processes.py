"""Runs commands with a deadline, and without the terminal as their input."""

import subprocess
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
DEADLINE = 120

Argument = str | Path


def attempt(*command: Argument, stdin: str = "") -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=DEADLINE, check=False)


def run(*command: Argument, stdin: str = "") -> str:
    """Returns the standard output of a command that must succeed."""
    result = attempt(*command, stdin=stdin)
    assert result.returncode == 0, f"{command} exited with {result.returncode}:\n{result.stdout}{result.stderr}"
    return result.stdout
