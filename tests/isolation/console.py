"""The options and tables that the benchmarks share."""

import argparse
from collections.abc import Collection


def add_cases(parser: argparse.ArgumentParser, cases: Collection[str]) -> None:
    def case(name: str) -> str:
        if name not in cases:
            raise argparse.ArgumentTypeError(f"{name} is not one of {', '.join(cases)}")
        return name

    parser.add_argument("cases", nargs="*", type=case, default=list(cases), help=f"default: {' '.join(cases)}")


def print_row(name: str, *cells: object) -> None:
    texts = (f"{cell:.2f}" if isinstance(cell, float) else str(cell) for cell in cells)
    print(f"{name:<14}" + "".join(f"{text:>13}" for text in texts), flush=True)
