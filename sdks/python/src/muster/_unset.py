"""Preserves `model_fields_set` for the Pydantic models in a job's arguments.

The payload contains every field, because workers in other languages rely on the defaults. A metadata entry therefore
describes how the decoded models differ from those that were sent. Its value is the payload's CRC-32 in eight hex
digits, followed by a tree in JSON, deflated and in base64. Each node of the tree is one of these:

- For a model, a dataclass or the arguments, an object. `-` and `+` list the fields to remove from and add to
  `model_fields_set`, and `.NAME` is the node of a field.
- For a collection or the values of a dictionary, a list of `[count, node]` for each run of equal nodes.
- `null` for a value without differences.

If the metadata has room, the root also has `=`, which maps each of its other keys to the CRC-32 of that argument's
JSON. These checksums identify the arguments that a redrive has not changed.

With `unset_in_payload`, a value that exceeds the metadata limits follows the payload's JSON instead, as whitespace that
other readers ignore. Each whitespace character is one base-4 digit of the value's bytes. This is optional because the
cluster recognises a duplicate by its payload bytes, and release 0.4 sends no such whitespace.
"""

from __future__ import annotations

import base64
import contextlib
import functools
import itertools
import json
import logging
import sys
import zlib
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from . import _json
from ._compression import compress, decompress
from ._errors import DecodeError, InvalidArgument
from ._models import is_model
from ._proto import jobs_pb2 as pb
from ._roundtrip import fields_of
from ._values import PAIRS_BYTES_MAX, PAIRS_MAX

KEY = "muster-unset"

_CHECKSUM_DIGITS = 8
_ARGUMENT_CHECKSUMS = "="
_INVALID_TREE = (zlib.error, ValueError, TypeError, AttributeError, RecursionError)
_SCALARS = (str, int, float, type(None))
_WHITESPACE = b" \t\n\r"
_BYTE_AS_WHITESPACE = [bytes(digits) for digits in itertools.product(_WHITESPACE, repeat=4)]


def describe(payload: bytes, sent: dict[str, Any], received: dict[str, Any]) -> str:
    """Returns the metadata value for arguments and their decoded copies, or an empty string if none is needed."""
    try:
        tree = _compare_fields(sent, received)
    except RecursionError:
        raise InvalidArgument("arguments", "are nested too deeply") from None
    if not tree:
        return ""
    tree[_ARGUMENT_CHECKSUMS] = _argument_checksums(payload, tree)
    return _checksum(payload) + _encode_tree(tree)


def _encode_tree(tree: dict[str, Any]) -> str:
    return base64.b64encode(zlib.compress(_json.encode("arguments", tree))).decode()


def _decode_tree(value: str) -> tuple[dict[str, Any], dict[str, str]]:
    """Returns the nodes and the checksums of the arguments."""
    tree = _json.parse(zlib.decompress(base64.b64decode(value[_CHECKSUM_DIGITS:])))
    return tree, tree.pop(_ARGUMENT_CHECKSUMS, {})


def _fits(spec: pb.JobSpec, entry: str) -> bool:
    stored = {**spec.metadata, KEY: entry}
    if spec.tags:
        stored["tags"] = ",".join(filter(None, [stored.get("tags"), *spec.tags]))
    size = sum(len(name.encode()) + len(item.encode()) for name, item in stored.items())
    return len(stored) <= PAIRS_MAX and size <= PAIRS_BYTES_MAX


def attach(spec: pb.JobSpec, value: str, encrypt: Callable[[str], str], may_extend_payload: bool) -> None:
    """Adds the value to a job whose payload is not yet encrypted. `encrypt` returns its form for the metadata."""
    if not _fits(spec, entry := encrypt(value)):
        # An entry that the caller copied from another job may be unreadable.
        with contextlib.suppress(*_INVALID_TREE):
            nodes, _ = _decode_tree(value)
            value = value[:_CHECKSUM_DIGITS] + _encode_tree(nodes)
            entry = encrypt(value)
    if _fits(spec, entry):
        spec.metadata[KEY] = entry
    elif not may_extend_payload:
        _warn(spec.kind)
    elif spec.payload.encoding == pb.ENCODING_ZSTD:
        spec.payload.data = compress(decompress(spec.payload.data) + _to_whitespace(value))
    else:
        spec.payload.data += _to_whitespace(value)


@functools.lru_cache(maxsize=1024)
def _warn(kind: str) -> None:
    logging.getLogger("muster").warning(
        "The handler of %r will see every field of its models as set, because the list of unset fields exceeds the "
        "metadata limits of %d entries and %d bytes; set unset_in_payload=True in all producers",
        kind,
        PAIRS_MAX,
        PAIRS_BYTES_MAX,
    )


def warn_if_lost(kind: str, payload: object) -> None:
    """Warns about unset fields in a payload without a job definition, whose decoded form is unknown."""
    pending: list[Any] = [payload] if "pydantic" in sys.modules else []
    seen: set[int] = set()
    while pending:
        value = pending.pop()
        if isinstance(value, _SCALARS) or id(value) in seen:
            continue
        seen.add(id(value))
        if is_model(value) and type(value).model_fields.keys() - value.model_fields_set:
            _warn_without_definition(kind)
            return
        pending += _items(_public_fields(value) or value)


@functools.lru_cache(maxsize=1024)
def _warn_without_definition(kind: str) -> None:
    logging.getLogger("muster").warning(
        "The handler of %r will see every field of its models as set, because muster.NewJob sends the defaults of "
        "unset fields; use the job's prepare(), or pass model_dump(mode='json') with or without exclude_unset=True",
        kind,
    )


def _to_whitespace(value: str) -> bytes:
    return b"".join(_BYTE_AS_WHITESPACE[byte] for byte in value.encode())


def _split_payload(payload: bytes) -> tuple[bytes, str]:
    """Returns the JSON and the text that its trailing whitespace encodes."""
    document = payload.rstrip(_WHITESPACE)
    digits = payload[len(document) :].translate(bytes.maketrans(_WHITESPACE, b"0123"))
    return document, "".join(chr(int(digits[start : start + 4], 4)) for start in range(0, len(digits), 4))


def hide(metadata: Mapping[str, str]) -> dict[str, str]:
    """Returns the metadata without the entry, which describes one payload and must not be copied to other jobs."""
    return {name: value for name, value in metadata.items() if name != KEY}


def restore(kind: str, payload: bytes, arguments: dict[str, Any], value: str) -> None:
    """Corrects the decoded models in place, except in arguments that a redrive has changed."""
    if not value:
        payload, value = _split_payload(payload)
    if not value:
        return
    is_original = value.startswith(_checksum(payload))
    try:
        nodes, checksums = _decode_tree(value)
        if not is_original:
            _drop_changed_arguments(kind, payload, nodes, checksums)
        _apply_to_fields(arguments, nodes)
    except _INVALID_TREE as error:
        # Otherwise the value may be ordinary trailing whitespace.
        if is_original:
            raise DecodeError(f"metadata.{KEY}: not a valid description of unset fields: {error}") from None


def _drop_changed_arguments(kind: str, payload: bytes, nodes: dict[str, Any], checksums: dict[str, str]) -> None:
    for key, checksum in _argument_checksums(payload, nodes).items():
        if checksums.get(key) != checksum:
            del nodes[key]
            logging.getLogger("muster").warning(
                "The handler of %r sees every field in the JSON of argument %r as set, because the payload was changed",
                kind,
                key.removeprefix("."),
            )


def _argument_checksums(payload: bytes, nodes: dict[str, Any]) -> dict[str, str]:
    """Keys are not sorted, because the nodes of a dictionary's values depend on their order."""
    values = {f".{name}": item for name, item in _json.parse(payload).items()}
    return {key: _checksum(json.dumps(item).encode()) for key, item in values.items() if key in nodes}


def _checksum(payload: bytes) -> str:
    return f"{zlib.crc32(payload):08x}"


def _sort_key(item: Any) -> str:
    """Like `repr`, but independent of the hash seed, which orders nested sets."""
    if (fields := _public_fields(item)) is not None:
        item = fields
    return repr([_sort_key(part) for part in _items(item)] or item)


def _public_fields(value: Any) -> dict[str, Any] | None:
    """Like `fields_of`, but without private attributes, which are not sent and may form cycles."""
    fields = fields_of(value)
    if fields and is_model(value):
        return {name: item for name, item in fields.items() if name not in (value.__pydantic_private__ or ())}
    return fields


def _items(value: Any) -> Iterable[Any]:
    """Returns the items of a collection, in an order that is the same in every process."""
    if isinstance(value, set | frozenset):
        return sorted(value, key=_sort_key)
    if isinstance(value, dict):
        return value.values()
    return value if isinstance(value, list | tuple | deque) else ()


def _compare(sent: Any, received: Any) -> Any:
    if sent is None or sent is received or isinstance(received, _SCALARS):
        return None
    if (fields := _public_fields(received)) is not None:
        node = _compare_fields(sent if isinstance(sent, dict) else fields_of(sent) or {}, fields)
        if is_model(sent) and is_model(received):
            wanted, actual = sent.model_fields_set & fields.keys(), received.model_fields_set
            node |= {sign: sorted(names) for sign, names in (("-", actual - wanted), ("+", wanted - actual)) if names}
        return node or None
    originals = _items(sent)
    if isinstance(sent, dict) and isinstance(received, dict) and received.keys() <= sent.keys():
        # Validation can reorder the keys.
        originals = map(sent.get, received)
    elif isinstance(received, set | frozenset) and isinstance(sent, list | tuple):
        # The set has dropped duplicates.
        originals = [item for _, item in sorted({_sort_key(item): item for item in sent}.items())]
        if len(originals) != len(received):
            return None
    nodes = map(_compare, originals, _items(received))
    runs = [[len(list(run)), node] for node, run in itertools.groupby(nodes)]
    return runs if any(node for _, node in runs) else None


def _compare_fields(sent: dict[str, Any], received: dict[str, Any]) -> dict[str, Any]:
    return {f".{name}": node for name, item in received.items() if (node := _compare(sent.get(name), item))}


def _apply(value: Any, node: Any) -> None:
    """Skips the parts of the tree that the value lacks, because the worker's classes may be older or newer."""
    if isinstance(node, list):
        items = iter(_items(value))
        for count, child in node:
            for item in itertools.islice(items, count):
                _apply(item, child)
    elif node and (fields := _public_fields(value)) is not None:
        if is_model(value):
            value.__pydantic_fields_set__.difference_update(node.get("-", ()))
            value.__pydantic_fields_set__.update(fields.keys() & node.get("+", ()))
        _apply_to_fields(fields, node)


def _apply_to_fields(fields: dict[str, Any], node: dict[str, Any]) -> None:
    for name, item in fields.items():
        _apply(item, node.get(f".{name}"))
