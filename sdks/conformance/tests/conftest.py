import contextlib
import shlex

import pytest

from harness.jobs import TENANT
from harness.node import Node
from harness.program import Program
from harness.waiting import TIMEOUT


def pytest_addoption(parser):
    parser.addoption("--program", action="append", default=[], metavar="NAME=COMMAND", help="a client's test program")


def pytest_generate_tests(metafunc):
    programs = dict(option.split("=", 1) for option in metafunc.config.getoption("program"))
    if not programs:
        raise pytest.UsageError("no test program; run scripts/conformance, or pass --program NAME=COMMAND")
    metafunc.parametrize("command", [shlex.split(command) for command in programs.values()], ids=list(programs))


@pytest.fixture
def node():
    with contextlib.closing(Node(1)) as node:
        yield node


@pytest.fixture
def peer(node):
    """A second node of the scripted cluster. The first node is the leader."""
    with contextlib.closing(Node(2)) as peer:
        for member in (node, peer):
            member.status.members.add(node_id=1, api_address=node.address)
            member.status.members.add(node_id=2, api_address=peer.address)
        yield peer


@pytest.fixture
def launch(command, tmp_path, request):
    """Starts the test program in the mode `work` or `produce`. By default it connects to the scripted node."""

    def launch(mode, address=None, *, tenant=TENANT, keyring=None, slots=4, prefetch=0, drain=600, timeout=TIMEOUT):
        variables = {
            "MUSTER_ADDRESS": address or request.getfixturevalue("node").address,
            "MUSTER_TENANT": tenant,
            "CONFORMANCE_SLOTS": str(slots),
            "CONFORMANCE_PREFETCH": str(prefetch),
            "CONFORMANCE_DRAIN": str(drain),
            "CONFORMANCE_TIMEOUT": str(timeout),
        }
        if keyring:
            variables["MUSTER_KEYRING"] = str(keyring)
        program = Program([*command, mode], variables, tmp_path / f"{mode}.log")
        request.addfinalizer(program.close)
        return program

    return launch


@pytest.fixture
def connect(node, launch):
    """Starts a worker, and returns it with its first session on the scripted node."""
    return lambda *args, **settings: (launch("work", *args, **settings), node.next_session())


@pytest.fixture
def gate(tmp_path):
    """The file that the instructions `hold` and `block` wait for."""
    return tmp_path / "gate"
