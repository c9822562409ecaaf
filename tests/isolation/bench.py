"""Measures tenant isolation with real nodes. Exits with 1 if a result misses its target."""

import argparse
import os
import sys

import growth
import memory
import timers


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=os.path.abspath, help="the muster binary")
    benchmarks = parser.add_subparsers(dest="benchmark", required=True)
    for module in (timers, memory, growth):
        command = benchmarks.add_parser(module.__name__, help=module.__doc__, description=module.__doc__)
        module.add_options(command)
        command.set_defaults(run=module.run)
    options = parser.parse_args()
    if not options.run(options):
        sys.exit("a result misses its target")


if __name__ == "__main__":
    main()
