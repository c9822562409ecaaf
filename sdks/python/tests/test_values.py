"""Arguments, results, steps and checkpoints arrive equal or with a documented conversion, or are rejected."""

import enum
import json
import random
import sys
from collections import OrderedDict
from collections.abc import MutableSequence
from dataclasses import dataclass, field, is_dataclass, make_dataclass
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Annotated, Any, Generic, Literal, NamedTuple, NewType, TypeVar
from uuid import UUID, uuid4

import pytest
from pydantic import AfterValidator, AliasPath, BaseModel, Field, SecretStr, create_model, field_serializer
from typing_extensions import NotRequired, TypeAliasType, TypedDict

import muster
from muster import testing

T = TypeVar("T")
UserId = NewType("UserId", UUID)
Number = NewType("Number", int)
Ids = TypeAliasType("Ids", list[UUID])
ID = UUID(int=7)


class Colour(enum.Enum):
    RED = 1
    BLUE = "blue"


class Level(enum.IntEnum):
    LOW = 1


class Span(NamedTuple):
    start: date
    days: int = 1


@dataclass
class Box(Generic[T]):
    content: T


@dataclass
class Cart:
    total: int = field(init=False, default=0)


class Filter(TypedDict):
    owner: "UUID"
    since: "NotRequired[date]"


class Login(BaseModel):
    password: SecretStr


class RevealedLogin(Login):
    @field_serializer("password")
    def reveal(self, password):
        return password.get_secret_value()


class Aliased(BaseModel):
    written: int = Field(0, serialization_alias="Written")
    read: int = Field(0, validation_alias="Read")
    nested: int = Field(0, validation_alias=AliasPath("outer", "inner"))
    both: int = Field(0, alias="Both")


class Patch(BaseModel):
    name: str | None = None
    email: str | None = None


class Request(BaseModel):
    kind: Literal["request"] = "request"
    id: UUID = Field(default_factory=uuid4)
    tags: list[str] = []
    patches: list[Patch] = Field(default_factory=list)


class Hidden(BaseModel):
    token: str = Field("", exclude=True)


class Doubled(BaseModel):
    count: Annotated[int, AfterValidator(lambda count: 2 * count)]


class Cat(BaseModel):
    name: str


class Dog(BaseModel):
    name: str


class Puppy(Dog):
    weeks: int


ALIASED = Aliased(written=1, Read=2, outer={"inner": 3}, Both=4)


def define(annotation, function):
    app = muster.App()
    function.__annotations__ = {"value": annotation, "return": annotation}
    return app, app.job("echo")(function)


def deliver(annotation, value):
    """Returns the argument that the handler receives, and its JSON."""
    received = []
    app, job = define(annotation, lambda value: received.append((value, muster.current().payload)))
    job._handler.function.__annotations__.pop("return")
    testing.run(app, job.prepare(value))
    return received[0][0], received[0][1].decode().removeprefix('{"value":')[:-1]


def attempt(annotation, function, **situation):
    app, job = define(annotation, function)
    return testing.run(app, job.prepare(), check=False, **situation)


@pytest.mark.parametrize(
    ("annotation", "value", "text"),
    [
        (UserId, ID, f'"{ID}"'),
        (Ids, [ID], f'["{ID}"]'),
        (dict[Number, UserId | None], {1: ID, 2: None}, f'{{"1":"{ID}","2":null}}'),
        (Filter, {"owner": ID}, f'{{"owner":"{ID}"}}'),
        (Span, Span(date(2030, 1, 2)), '["2030-01-02",1]'),
        (Box[UUID], Box(ID), f'{{"content":"{ID}"}}'),
        (MutableSequence[Decimal], [Decimal("0.10")], '["0.10"]'),
        (OrderedDict[str, date], OrderedDict(a=date(2030, 1, 2)), '{"a":"2030-01-02"}'),
        (Aliased, ALIASED, '{"Written":1,"read":2,"nested":3,"Both":4}'),
        (list[Aliased | None], [ALIASED], '[{"Written":1,"read":2,"nested":3,"Both":4}]'),
        (RevealedLogin, RevealedLogin(password="hunter2"), '{"password":"hunter2"}'),
        (Patch, Patch(name="Ada", email=None), '{"name":"Ada","email":null}'),
        (Hidden, Hidden(), "{}"),
    ],
)
def test_argument_arrives_equal(annotation, value, text):
    received, sent = deliver(annotation, value)
    assert (received, type(received), sent) == (value, type(value), text)


@pytest.mark.parametrize(
    ("annotation", "value", "expected"),
    [
        (Any, (ID, {1: Colour.RED}, {2}), [str(ID), {"1": 1}, [2]]),
        (Any, Patch(name="Ada"), {"name": "Ada", "email": None}),
        (Any, "**********", "**********"),
        (UUID | str, ID, str(ID)),
        (UUID, str(ID), ID),
        (float, 1, 1.0),
        (tuple[int, ...], [1], (1,)),
        (Cat, {"name": "Tom"}, Cat(name="Tom")),
        (Number, "17", "17"),
    ],
)
def test_documented_conversion(annotation, value, expected):
    assert deliver(annotation, value)[0] == expected


@pytest.mark.parametrize(
    ("key_type", "key", "text"),
    [
        (Level, Level.LOW, "1"),
        (Colour, Colour.RED, "1"),
        (Colour, Colour.BLUE, "blue"),
        (bool, False, "false"),
        (float, 1.5, "1.5"),
        (Literal[1, 2], 2, "2"),
        (int | None, None, "null"),
        (date, date(2030, 1, 2), "2030-01-02"),
        (UserId, ID, str(ID)),
        (Decimal, Decimal("0.10"), "0.10"),
    ],
)
def test_dictionary_key_arrives_equal(key_type, key, text):
    annotation, value = list[Box[dict[key_type, int]]], [Box({key: 7})]
    received, sent = deliver(annotation, value)
    assert (received, sent) == (value, f'[{{"content":{{"{text}":7}}}}]')
    assert list(map(type, received[0].content)) == [type(key)]
    assert attempt(annotation, lambda: value).result == value


@pytest.mark.parametrize(
    ("annotation", "value", "message"),
    [
        (dict[Literal[1, 2], int], {3: 0}, "value: expected keys of type typing.Literal[1, 2], got the JSON key '3'"),
        (dict[int, int], {1.5: 0}, "value: expected keys of type int, got the JSON key '1.5'"),
        (dict[float, int], {2**53 + 1: 0}, "value: expected keys of type float"),
        (Any, {ID: 0, str(ID): 1}, "value has keys that are equal in JSON"),
        (Any, {(1, 2): 0}, "not tuple"),
    ],
)
def test_invalid_dictionary_key_is_rejected(annotation, value, message):
    with pytest.raises(muster.InvalidArgument) as error:
        deliver(annotation, value)
    assert message in str(error.value)


@pytest.mark.skipif(sys.version_info < (3, 12), reason="the type statement needs Python 3.12")
def test_alias_of_a_name_that_is_imported_only_for_type_checking():
    names = {}
    exec("type Orders = list[Order]", names)
    alias = names["Orders"]
    assert deliver(list[alias], [])[0] == []
    assert deliver(alias, [1])[0] == [1]


def modified_cart():
    cart = Cart()
    cart.total = 5
    return cart


SECRET = [
    (Login, Login(password="hunter2"), "value.password is a secret"),
    (Any, [Login(password="hunter2")], "value[0].password is a secret"),
]
ALTERED = [
    (Doubled, Doubled(count=1), "value.count would change from 2 to 4"),
    (Cat | Dog, Dog(name="Rex"), "value would change from a Dog to a Cat"),
    (datetime | date, date(2030, 1, 2), "value would change from a date to a datetime"),
    (Any, {1: "a", "1": "b"}, "value has keys that are equal in JSON"),
]
# These values are acceptable as results.
PARTLY_LOST = [
    (list[float], [2**53 + 1], "value[0] would change from 9007199254740993 to"),
    (Hidden, Hidden(token="hunter2"), "value.token would be lost"),
    (Dog, Puppy(name="Rex", weeks=9), "value.weeks would be lost"),
    (Cart, modified_cart(), "value.total would be lost"),
]


@pytest.mark.parametrize(("annotation", "value", "message"), SECRET + ALTERED + PARTLY_LOST)
def test_argument_that_would_change_is_rejected(annotation, value, message):
    with pytest.raises(muster.InvalidArgument) as error:
        deliver(annotation, value)
    assert message in str(error.value)
    assert "hunter2" not in str(error.value)


@pytest.mark.parametrize(("annotation", "value", "message"), ALTERED)
def test_result_that_would_change_fails_the_job(annotation, value, message):
    returned = attempt(annotation, lambda: value)
    assert (returned.outcome, type(returned.exception).__name__) == ("dead", "ResultInvalid")
    assert message.replace("value", "result") in str(returned.exception)


@pytest.mark.parametrize(("annotation", "value"), [case[:2] for case in SECRET + ALTERED])
def test_step_that_would_change_fails_the_job(annotation, value):
    stepped = attempt(Any, lambda: muster.current().step("load", lambda: value, type=annotation) and None)
    assert (stepped.outcome, type(stepped.exception).__name__, stepped.steps) == ("dead", "StepUnreadable", {})


def test_result_keeps_its_defaults_and_is_read_as_the_annotated_class():
    assert attempt(Any, lambda: Patch()).result == {"name": None, "email": None}
    assert attempt(Dog, lambda: Puppy(name="Rex", weeks=9)).result == Dog(name="Rex")
    assert attempt(Aliased, lambda: ALIASED).result == ALIASED


def test_checkpoint_is_restored_equal_or_rejected():
    first = attempt(Any, lambda: muster.current().checkpoint(ALIASED))
    assert attempt(Any, lambda: muster.current().resume(None, type=Aliased) == ALIASED, previous=first).result
    for state in (Login(password="hunter2"), Hidden(token="hunter2")):
        rejected = attempt(Any, lambda state=state: muster.current().checkpoint(state))
        assert isinstance(rejected.exception, muster.InvalidArgument)


def test_payload_without_a_definition_cannot_contain_a_secret():
    with pytest.raises(muster.InvalidArgument, match=r"payload.login.password is a secret"):
        muster.NewJob("sign-in", {"login": Login(password="hunter2")})


def test_argument_includes_the_defaults_of_unset_fields():
    assert json.loads(deliver(Patch, Patch(name="Ada"))[1]) == {"name": "Ada", "email": None}


def test_unset_fields_of_a_step_stay_unset():
    request = Request(patches=[Patch(name="Ada"), Patch(email=None)])
    request.tags.append("changed in place")

    def handler():
        received = muster.current().step("load", lambda: request, type=Request)
        assert received == request
        return [patch.model_dump(exclude_unset=True) for patch in received.patches]

    assert attempt(Any, handler).result == [{"name": "Ada"}, {"email": None}]


def test_recorded_job_matches_a_model_with_unset_fields():
    app, job = define(Patch, lambda value: value)
    with testing.record(app) as sent:
        job.enqueue(Patch(name="Ada"))
    sent.assert_enqueued(job, value=Patch(name="Ada"))
    sent.assert_enqueued("echo", value={"name": "Ada", "email": None})
    sent.assert_not_enqueued(job, value=Patch(name="Grace"))


class Generator:
    """Generates supported annotations, each with a function that generates its values."""

    def __init__(self, seed):
        self.random = random.Random(seed)

    def scalar(self):
        rng = self.random
        zone = timezone(timedelta(minutes=rng.randrange(-720, 720)))
        return rng.choice(
            [
                (int, lambda: rng.randrange(-(2**70), 2**70)),
                (float, lambda: rng.uniform(-1, 1) * 10 ** rng.randrange(-300, 300)),
                (bool, lambda: rng.random() < 0.5),
                (str, lambda: "".join(rng.choices('a"\\\0é😀Z*', k=rng.randrange(12)))),
                (UUID, lambda: UUID(int=rng.getrandbits(128))),
                (Decimal, lambda: Decimal(rng.getrandbits(80)).scaleb(rng.randrange(-30, 5))),
                (date, lambda: date.fromordinal(rng.randrange(1, 3_000_000))),
                (time, lambda: time(rng.randrange(24), microsecond=rng.randrange(10**6))),
                (datetime, lambda: datetime.fromtimestamp(rng.uniform(0, 4e9), zone)),
                (Colour, lambda: rng.choice(list(Colour))),
            ]
        )

    def any(self, depth):
        rng = self.random
        if depth == 0:
            return self.scalar()
        (first, make_first), (second, make_second) = self.any(depth - 1), self.any(rng.randrange(depth))
        fields = [("a", first), ("b", second)]

        def several():
            return [make_first() for _ in range(rng.randrange(3))]

        def record(cls):
            return cls, lambda: cls(a=make_first(), b=make_second())

        def members():
            element, make = self.scalar()
            return frozenset[element], lambda: frozenset(make() for _ in range(3))

        def model():
            alias = rng.choice([{}, {"alias": "A"}, {"serialization_alias": "A"}, {"validation_alias": "A"}])
            cls = create_model("Model", a=(first, Field(**alias)), b=(second | None, None))
            name = "A" if alias.keys() & {"alias", "validation_alias"} else "a"
            return cls, lambda: cls(**{name: make_first()}, **rng.choice([{}, {"b": None}, {"b": make_second()}]))

        choices = [
            lambda: (list[first], several),
            lambda: (tuple[first, ...], lambda: tuple(several())),
            lambda: (tuple[first, second], lambda: (make_first(), make_second())),
            lambda: (dict[int, first], lambda: dict(enumerate(several()))),
            lambda: (first | None, lambda: rng.choice([None, make_first()])),
            lambda: (NewType("New", first), make_first),
            lambda: record(NamedTuple("Pair", fields)),
            lambda: record(make_dataclass("Data", fields)),
            lambda: record(TypedDict("Entries", dict(fields))),
            members,
            model,
            model,
        ]
        return rng.choice(choices)()


def set_fields(value):
    """Returns the `model_fields_set` of every model in a value."""
    if isinstance(value, BaseModel):
        return [value.model_fields_set, set_fields(vars(value))]
    if isinstance(value, dict):
        return {key: set_fields(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return list(map(set_fields, value))
    return set_fields(vars(value)) if is_dataclass(value) else None


@pytest.mark.parametrize("first_seed", range(0, 400, 100))
def test_generated_values_arrive_unchanged(first_seed):
    for seed in range(first_seed, first_seed + 100):
        annotation, make = Generator(seed).any(seed % 4)
        value = make()
        received = deliver(annotation, value)[0]
        assert received == value, seed
        assert set_fields(received) == set_fields(value), seed

        def handler(annotation=annotation, value=value):
            job = muster.current()
            assert job.step("load", lambda: value, type=annotation) == value
            assert job.resume(value, type=annotation) == value
            job.checkpoint(value)
            return value

        first = attempt(annotation, handler)
        assert first.result == attempt(annotation, handler, previous=first).result == value, seed


@pytest.mark.parametrize("asynchronous", [False, True])
def test_repeated_step_name_fails_the_job(asynchronous):
    charged = []

    async def charge(customer):
        charged.append(customer)

    def blocking():
        for customer in "abc":
            muster.current().step("charge", lambda customer=customer: charged.append(customer))

    async def awaiting():
        for customer in "abc":
            await muster.current().astep("charge", lambda customer=customer: charge(customer))

    result = attempt(Any, awaiting if asynchronous else blocking)
    assert (result.outcome, type(result.exception).__name__, charged) == ("dead", "StepNotKept", ["a"])


def test_failed_step_can_be_tried_again():
    def handler():
        with pytest.raises(ZeroDivisionError):
            muster.current().step("divide", lambda: 1 / 0)
        return muster.current().step("divide", lambda: 1 / 1)

    assert attempt(Any, handler).result == 1


def test_fractional_progress_is_rounded_down():
    [progress] = attempt(Any, lambda: muster.current().progress(2.5, 10.0)).progress
    assert (progress.done, progress.total) == (2, 10)


def test_secret_in_a_result_is_stored_masked_with_a_warning(caplog):
    muster._results._warn_of_secret.cache_clear()
    assert attempt(Any, lambda: [Login(password="hunter2")]).result == [{"password": "**********"}]
    assert attempt(Login, lambda: Login(password="hunter2")).result == Login(password="**********")
    assert "contains a secret, which is stored masked" in caplog.text
    assert "hunter2" not in caplog.text


def test_private_attribute_is_omitted_with_one_warning(caplog):
    class Page(BaseModel):
        text: str
        _words: list[str] | None = None

    page = Page(text="two words")
    page._words = page.text.split()
    assert deliver(Page, page) == (Page(text="two words"), '{"text":"two words"}')
    stepped = attempt(Any, lambda: muster.current().step("load", lambda: page, type=Page).text)
    assert stepped.result == "two words"
    assert caplog.text.count("Page._words is a private attribute") == 1


def test_models_in_a_set_may_have_secrets_and_private_attributes():
    class Account(BaseModel, frozen=True):
        name: str
        token: SecretStr | None = None
        _visits: int = 0

    visited = Account(name="Ada")
    visited._visits = 1
    assert deliver(set[Account], {visited})[0] == {Account(name="Ada")}
    [returned] = attempt(set[Account], lambda: {Account(name="Ada", token="hunter2")}).result
    assert returned.token == SecretStr("**********")


DEFERRED_ANNOTATIONS = """
import json
from dataclasses import dataclass
from datetime import date
from typing import TYPE_CHECKING, TypedDict
import muster
if TYPE_CHECKING:
    import json.stubs
    from shop import Order, models

@dataclass
class Parcel:
    order: Order
    day: date

class Label(TypedDict):
    order: Order

app = muster.App()

@app.job("ship")
def ship(order: Order | None, lines: list[models.Line], parcel: Parcel, label: Label) -> json.stubs.Array:
    return [order, lines, parcel.day.year, label]
"""


@pytest.mark.parametrize("header", ["from __future__ import annotations", ""], ids=["strings", "deferred"])
def test_name_that_is_imported_only_for_type_checking_disables_only_its_annotation(header, monkeypatch):
    if not header and sys.version_info < (3, 14):
        pytest.skip("deferred annotations need Python 3.14")
    module = type(sys)("shipping")
    monkeypatch.setitem(sys.modules, "shipping", module)
    exec(header + DEFERRED_ANNOTATIONS, vars(module))
    parcel = module.Parcel(1, date(2030, 1, 2))
    job = module.ship.prepare(1, [2], parcel, {"order": 3})
    assert testing.run(module.app, job).result == [1, [2], 2030, {"order": 3}]
    with pytest.raises(muster.InvalidArgument, match="label: missing order"):
        module.ship.prepare(1, [2], parcel, {})
