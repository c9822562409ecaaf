import os

if "SPAN_DIRECTORY" in os.environ:
    import traced_jobs  # noqa: F401

SECRET_KEY = "test"
INSTALLED_APPS = ["muster.django"]
DATABASES = {
    "default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "shop.sqlite3"},
    # The test that uses this database sets its port.
    "orders": {"ENGINE": "django.db.backends.postgresql", "HOST": "127.0.0.1", "USER": "postgres", "NAME": "postgres"},
}

_CLIENT = {"timeout": 90, "attempt_timeout": 90}
TASKS = {
    "default": {"BACKEND": "muster.django.Backend", "QUEUES": ["default", "mail"], "OPTIONS": {"client": _CLIENT}},
    "retrying": {
        "BACKEND": "muster.django.Backend",
        "QUEUES": ["retrying"],
        "OPTIONS": {"client": _CLIENT, "job": {"max_attempts": 2}},
    },
    "brief": {
        "BACKEND": "muster.django.Backend",
        "QUEUES": ["brief"],
        "OPTIONS": {"client": _CLIENT, "job": {"timeout": "2s"}},
    },
    "outbox": {"BACKEND": "muster.django.Backend", "OPTIONS": {"client": _CLIENT, "outbox": {"database": "orders"}}},
    "immediate": {"BACKEND": "django.tasks.backends.immediate.ImmediateBackend"},
}
