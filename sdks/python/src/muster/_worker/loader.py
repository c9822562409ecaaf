"""Imports an application by name."""

from __future__ import annotations

import importlib
import logging

from .._app import App
from .._errors import WorkerError


def load_app(target: str) -> App:
    """Imports `module:attribute`. The attribute is an `App` or a function that returns one, and defaults to `app`."""
    module_name, _, attribute = target.partition(":")
    if not all(part.isidentifier() for part in module_name.split(".")):
        raise WorkerError(f"expected MODULE:APP, such as shop.jobs:app, got {target!r}")
    try:
        module = importlib.import_module(module_name)
    except ModuleNotFoundError as error:
        if not f"{module_name}.".startswith(f"{error.name}."):
            raise
        raise WorkerError(f"cannot import {module_name}: {error}") from None
    app = getattr(module, attribute or "app", None)
    if callable(app):
        app = app()
    if not isinstance(app, App):
        raise WorkerError(f"{module_name}:{attribute or 'app'} is not a muster.App or a function that returns one")
    return app


def configure_logging(level: str) -> None:
    """Logs to standard error, unless the application has configured logging itself."""
    logging.basicConfig(level=level.upper(), format="%(asctime)s %(levelname)s [%(process)d] %(name)s: %(message)s")
