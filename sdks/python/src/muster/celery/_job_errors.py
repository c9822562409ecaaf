"""An exception class for each error type of a dead job.

Pickle and Celery's result backends look up a class by its module and name, possibly in another process, so this module
creates its attributes on demand. They are not globals, because a name such as `AttributeError` would hide the builtin.
"""

import functools


@functools.cache
def __getattr__(name: str) -> type[Exception]:
    if name.startswith("__"):
        raise AttributeError(name)
    return type(name, (Exception,), {"__module__": __name__})
