"""Introspection of type annotations."""

from __future__ import annotations

import dataclasses
import inspect
import sys
import types
import typing
from collections import OrderedDict, abc, defaultdict
from typing import Any

from typing_extensions import is_typeddict

#: The annotations that are JSON arrays, each with the type that its values are converted to.
COLLECTIONS: dict[Any, type] = {
    list: list,
    set: set,
    frozenset: frozenset,
    tuple: tuple,
    abc.Sequence: list,
    abc.MutableSequence: list,
    abc.Iterable: list,
    abc.Collection: list,
    abc.Set: set,
    abc.MutableSet: set,
}
#: The same for JSON objects.
MAPPINGS: dict[Any, type] = {
    dict: dict,
    abc.Mapping: dict,
    abc.MutableMapping: dict,
    defaultdict: dict,
    OrderedDict: OrderedDict,
}
UNIONS = (typing.Union, types.UnionType)


if sys.version_info >= (3, 14):
    # Annotations are evaluated when they are read, which by default fails for names that are not defined.
    from annotationlib import Format, get_annotations

    def signature_of(function: abc.Callable[..., Any]) -> inspect.Signature:
        return inspect.signature(function, annotation_format=Format.FORWARDREF)

    def unresolved_annotations(target: Any) -> dict[str, Any]:
        return get_annotations(target, format=Format.FORWARDREF)

else:
    signature_of = inspect.signature

    def unresolved_annotations(target: Any) -> dict[str, Any]:
        return getattr(target, "__annotations__", {})


def annotations_of(target: Any) -> dict[str, Any]:
    """Resolves annotations one at a time, so that a name imported only for type checking disables only its own."""
    try:
        return typing.get_type_hints(target)
    except (NameError, AttributeError, TypeError):
        module = sys.modules.get(getattr(target, "__module__", ""))
        resolved: dict[str, Any] = {}
        for name, annotation in unresolved_annotations(target).items():
            single = types.SimpleNamespace(__annotations__={name: annotation})
            try:
                resolved |= typing.get_type_hints(single, vars(module) if module else {})
            except (NameError, AttributeError, TypeError):
                resolved[name] = Any
        return resolved


def unwrap(annotation: Any) -> Any:
    """Returns the type behind `NewType`, `Annotated` and aliases declared with `type`."""
    while not isinstance(annotation, type):
        origin = typing.get_origin(annotation) or annotation
        if origin is typing.Annotated:
            annotation = typing.get_args(annotation)[0]
        elif isinstance(annotation, typing.NewType):
            annotation = annotation.__supertype__
        elif type(origin).__name__ == "TypeAliasType":
            try:
                annotation = _substitute(origin.__value__, origin.__type_params__, typing.get_args(annotation))
            except NameError:
                # The alias refers to a name that is imported only for type checking.
                return Any
        else:
            break
    return annotation


def _substitute(annotation: Any, variables: tuple[Any, ...], arguments: tuple[Any, ...]) -> Any:
    bound = dict(zip(variables, arguments, strict=False))
    if isinstance(annotation, typing.TypeVar):
        return bound.get(annotation, Any)
    free = getattr(annotation, "__parameters__", ()) if bound and typing.get_origin(annotation) else ()
    return annotation[tuple(bound.get(variable, Any) for variable in free)] if free else annotation


def is_named_tuple(origin: Any) -> bool:
    return isinstance(origin, type) and issubclass(origin, tuple) and hasattr(origin, "_fields")


def is_record(origin: Any) -> bool:
    """Returns whether this is a dataclass or a `TypedDict`."""
    return isinstance(origin, type) and (dataclasses.is_dataclass(origin) or is_typeddict(origin))


def field_types(origin: Any, arguments: tuple[Any, ...]) -> dict[str, Any]:
    """Returns the annotations of a class's fields, with `arguments` in place of its type variables."""
    hints = annotations_of(origin)
    variables = getattr(origin, "__parameters__", ())
    return {name: _substitute(hint, variables, arguments) for name, hint in hints.items()} if arguments else hints


def element_types(origin: Any, arguments: tuple[Any, ...], count: int) -> tuple[Any, ...]:
    """Returns the annotation of each element of a collection. For a tuple, their number can differ from `count`."""
    if is_named_tuple(origin):
        hints = field_types(origin, arguments)
        return tuple(hints.get(name, Any) for name in origin._fields[:count])
    if origin is tuple and arguments and arguments[-1] is not Ellipsis:
        return arguments
    return (arguments[:1] or (Any,)) * count
