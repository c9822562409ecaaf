"""Support for Pydantic 2 models. The SDK does not import Pydantic, and recognises models by their attributes."""

from __future__ import annotations

import dataclasses
import functools
import itertools
import json
import typing
from typing import Any

from . import _sets
from ._annotations import COLLECTIONS, MAPPINGS, UNIONS, element_types, field_types, is_named_tuple, is_record, unwrap


def is_model_class(origin: Any) -> bool:
    return isinstance(origin, type) and hasattr(origin, "__pydantic_fields_set__") and hasattr(origin, "model_fields")


def is_model(value: Any) -> bool:
    return is_model_class(type(value))


def models_in(annotation: Any) -> list[Any]:
    """Returns the model classes that can occur in a value with this annotation, at any depth."""
    return list(filter(is_model_class, _annotations_in(annotation)))


def _annotations_in(annotation: Any) -> list[Any]:
    seen: list[Any] = []
    pending = [annotation]
    while pending:
        current = unwrap(pending.pop())
        if current in seen:
            continue
        seen.append(current)
        origin = typing.get_origin(current) or current
        pending += typing.get_args(current)
        if is_model_class(origin):
            pending += [field.annotation for field in origin.model_fields.values()]
        elif is_record(origin) or is_named_tuple(origin):
            pending += field_types(origin, ()).values()
    return seen


def validate(model: Any, value: Any) -> Any:
    """Creates a model from parsed JSON whose keys are either validation aliases or serialisation aliases."""
    instance = model.model_validate_json(json.dumps(_rename(value, model) if _needs_renaming(model) else value))
    return _order_sets(instance, value) if _has_sets(model) else instance


@functools.lru_cache(maxsize=1_024)
def _has_sets(model: Any) -> bool:
    origins = (typing.get_origin(annotation) or annotation for annotation in _annotations_in(model))
    return any(isinstance(origin, type) and COLLECTIONS.get(origin) in (set, frozenset) for origin in origins)


def _order_sets(value: Any, payload: Any, ancestors: tuple[int, ...] = ()) -> Any:
    """Gives the sets in a validated value a stable order. `payload` is the value's JSON, as far as it is known."""
    # A validator can create a cycle.
    if isinstance(value, str | int | float | type) or id(value) in ancestors:
        return value
    order = functools.partial(_order_sets, ancestors=(*ancestors, id(value)))
    members = payload if isinstance(payload, dict) else {}
    if type(value) in (set, frozenset):
        return _sets.ordered(value, _sets.in_payload_order((order(item, None) for item in value), payload))
    if type(value) in (list, tuple) or is_named_tuple(type(value)):
        elements = itertools.chain(payload if isinstance(payload, list) else (), itertools.repeat(None))
        return getattr(value, "_make", type(value))(map(order, value, elements))
    if is_model(value):
        members = {"root": payload} if value.__pydantic_root_model__ else members
        for name, field in type(value).model_fields.items():
            if name in vars(value):
                vars(value)[name] = order(vars(value)[name], members.get(_written_key(name, field)))
    elif dataclasses.is_dataclass(value):
        for name in (field.name for field in dataclasses.fields(value) if field.init):
            object.__setattr__(value, name, order(getattr(value, name), members.get(name)))
    elif isinstance(value, dict):
        for key, item in value.items():
            if (ordered := order(item, members.get(str(key)))) is not item:
                value[key] = ordered
    return value


@functools.lru_cache(maxsize=1_024)
def _needs_renaming(model: Any) -> bool:
    return any(
        [_written_key(name, field)] not in _read_paths(nested, name, field)
        for nested in models_in(model)
        for name, field in nested.model_fields.items()
    )


def key_types(model: Any) -> dict[str, Any]:
    """Returns the annotation for each JSON key from which `validate` reads a field."""
    hints: dict[str, Any] = {}
    for name, field in model.model_fields.items():
        hints |= {path[0]: field.annotation if len(path) == 1 else Any for path in _read_paths(model, name, field)}
        hints[_written_key(name, field)] = field.annotation
    return hints


def written_keys(model: Any) -> set[str]:
    """Returns the JSON keys that every instance of the model has."""
    fields = model.model_fields.items()
    return {
        _written_key(name, each) for name, each in fields if not (each.exclude or getattr(each, "exclude_if", None))
    }


def _written_key(name: str, field: Any) -> str:
    return field.serialization_alias or name


def _read_paths(model: Any, name: str, field: Any) -> list[list[Any]]:
    """Returns the paths at which validation looks for a field."""
    config = model.model_config
    alias = (config.get("validate_by_alias") is not False and field.validation_alias) or name
    paths = [getattr(choice, "path", [choice]) for choice in getattr(alias, "choices", [alias])]
    return [*paths, [name]] if config.get("populate_by_name") or config.get("validate_by_name") else paths


def _rename(value: Any, annotation: Any) -> Any:
    """Moves the fields of models from where serialisation writes them to where validation reads them."""
    if not isinstance(value, dict | list):
        return value
    annotation = unwrap(annotation)
    origin, arguments = typing.get_origin(annotation) or annotation, typing.get_args(annotation)
    if origin in UNIONS:
        for option in arguments:
            renamed = _rename(value, option)
            if renamed != value and _can_have_written(unwrap(option), value):
                return renamed
    elif is_model_class(origin) and origin.__pydantic_root_model__:
        return _rename(value, origin.model_fields["root"].annotation)
    elif isinstance(value, list):
        if origin in COLLECTIONS or is_named_tuple(origin):
            elements = element_types(origin, arguments, len(value))
            return list(map(_rename, value, elements)) if len(elements) == len(value) else value
    elif is_model_class(origin):
        return _rename_fields(value, origin)
    elif origin in MAPPINGS and arguments:
        return {key: _rename(item, arguments[-1]) for key, item in value.items()}
    elif is_record(origin):
        hints = field_types(origin, arguments)
        return {key: _rename(item, hints.get(key, Any)) for key, item in value.items()}
    return value


def _can_have_written(option: Any, value: Any) -> bool:
    if not is_model_class(option) or option.__pydantic_root_model__:
        return True
    keys = {_written_key(name, field) for name, field in option.model_fields.items()}
    return all(key in keys or key in option.model_computed_fields for key in value)


def _rename_fields(value: dict[str, Any], model: Any) -> dict[str, Any]:
    result = dict(value)
    for name, field in model.model_fields.items():
        key, paths = _written_key(name, field), _read_paths(model, name, field)
        present = next((path for path in paths if path[0] in value), None)
        if present and len(present) == 1:
            result[present[0]] = _rename(value[present[0]], field.annotation)
        elif not present and key in result and all(isinstance(part, str) for part in paths[0]):
            *parents, last = paths[0]
            target = functools.reduce(lambda parent, part: parent.setdefault(part, {}), parents, result)
            target[last] = _rename(result.pop(key), field.annotation)
    return result


def without_unset(value: Any) -> Any:
    """Replaces each model that has unset fields with its JSON form, without the fields that validation restores."""
    if is_model(value):
        unset = _unset_fields(value)
        return value.model_dump(mode="json", by_alias=True, exclude=unset) if unset else value
    if isinstance(value, list | tuple):
        return [without_unset(item) for item in value]
    if isinstance(value, dict):
        return {key: without_unset(item) for key, item in value.items()}
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {item.name: without_unset(getattr(value, item.name)) for item in dataclasses.fields(value) if item.init}
    return value


def _unset_fields(value: Any) -> dict[Any, Any]:
    """Returns the argument `exclude` of `model_dump`."""
    unset: dict[Any, Any] = {}
    children: typing.Iterable[tuple[Any, Any]] = ()
    if is_model(value):
        if value.__pydantic_root_model__:
            return _unset_fields(value.root)
        fields, children = type(value).model_fields, vars(value).items()
        for name in fields.keys() - value.model_fields_set:
            if name in vars(value) and _is_restored(fields[name], vars(value)[name]):
                unset[name] = True
    elif isinstance(value, list | tuple):
        children = enumerate(value)
    elif isinstance(value, dict):
        children = value.items()
    elif dataclasses.is_dataclass(value):
        children = ((item.name, getattr(value, item.name, None)) for item in dataclasses.fields(value))
    for key, child in children:
        if key not in unset and not isinstance(child, str | int | float) and (nested := _unset_fields(child)):
            unset[key] = nested
    return unset


def _is_restored(field: Any, value: Any) -> bool:
    # A constant can be the tag of a union, and a factory can return a different value each time.
    if typing.get_origin(field.annotation) is typing.Literal and len(typing.get_args(field.annotation)) == 1:
        return False
    if field.default_factory is not None:
        return field.default_factory in (list, dict, set, tuple, frozenset) and not value
    return (value == field.default) is True
