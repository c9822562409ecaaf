"""The iteration order of decoded sets."""

import copy
import pickle
import runpy
import uuid
from dataclasses import dataclass

import pydantic
import pytest

from muster import _json, _sets

NAMES = [f"name-{7 * number % 20}" for number in range(20)]
NUMBERS = [900, 3, 64, 17, 8]


@dataclass(frozen=True)
class Account:
    id: int


@dataclass(frozen=True)
class Team:
    members: frozenset[str]


class Payroll(pydantic.BaseModel, frozen=True):
    who: set[str] = pydantic.Field(alias="Who")
    teams: dict[str, list[Team]]
    ids: set[int]
    reviewers: set[str] = set(NAMES)


@pytest.fixture(autouse=True)
def random_hash_seed(monkeypatch):
    monkeypatch.setattr(_sets, "_IS_SEED_FIXED", False)


@pytest.mark.parametrize(("seed", "expected"), [("0", "set"), ("7", "set"), ("random", "_Set"), ("", "_Set")])
def test_fixed_hash_seed_keeps_the_plain_set(monkeypatch, seed, expected):
    monkeypatch.setenv("PYTHONHASHSEED", seed)
    assert type(runpy.run_path(_sets.__file__)["ordered"](set(NAMES), NAMES)).__name__ == expected


@pytest.mark.parametrize("kind", [set, frozenset])
def test_pickle_contains_a_plain_set(kind):
    loaded = pickle.loads(pickle.dumps(_json.convert("who", NAMES, kind[str])))
    assert (type(loaded), loaded) == (kind, kind(NAMES))


def test_draining_sorts_added_items_once():
    sorted_items = []

    class Name(str):
        def __repr__(self):
            sorted_items.append(self)
            return str(self)

    who = _json.convert("who", ["a"], set[str])
    who.update(map(Name, NAMES))
    assert [who.pop() for _ in range(len(who))] == ["a", *sorted(NAMES)]
    assert len(sorted_items) == len(NAMES)


@pytest.mark.parametrize("kind", [set, frozenset])
def test_strings_and_their_copies_iterate_in_payload_order(kind):
    who = _json.convert("who", NAMES * 2, kind[str])
    assert isinstance(who, kind) and who == kind(NAMES)
    for same in (who, who.copy(), copy.copy(who), copy.deepcopy(who)):
        assert list(same) == NAMES
    assert repr(_json.convert("who", ["a"], kind[str])) == repr(kind("a"))


def test_changed_set_keeps_a_stable_order():
    who = _json.convert("who", NAMES, set[str])
    who -= {NAMES[0]}
    who.add("c")
    who |= {"b", "a"}
    assert [who.pop() for _ in range(len(who))] == [*NAMES[1:], "c", "a", "b"]
    with pytest.raises(KeyError):
        who.pop()


@pytest.mark.filterwarnings("error")
def test_fields_of_models_iterate_in_payload_order():
    payroll = _json.convert("payroll", {"Who": NAMES, "teams": {"a": [{"members": NAMES}]}, "ids": NUMBERS}, Payroll)
    assert list(payroll.who) == list(payroll.teams["a"][0].members) == NAMES
    assert (list(payroll.reviewers), list(payroll.ids)) == (sorted(NAMES), list(set(NUMBERS)))
    assert "reviewers" not in payroll.model_fields_set
    assert _json.decode("payroll", _json.encode("payroll", payroll), Payroll) == payroll


@pytest.mark.parametrize("make", [int, float, Account, lambda number: uuid.UUID(int=number), lambda number: (number,)])
def test_items_with_stable_hashes_keep_the_order_of_a_plain_set(make):
    items = list(map(make, NUMBERS))
    assert list(_json.decode("items", _json.encode("items", items), set[type(items[0])])) == list(set(items))
