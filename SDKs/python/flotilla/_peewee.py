"""Closes a thread's connections of peewee, whose pools never reclaim those of a thread that has ended."""

import contextlib
import sys


def close_connections() -> None:
    """Finds the databases through their models, because peewee keeps no list of them."""
    models = [base] if (base := getattr(sys.modules.get("peewee"), "Model", None)) else []
    for model in models:
        models.extend(model.__subclasses__())
        # A model may have no database, or a proxy that is not initialized.
        with contextlib.suppress(Exception):
            if (database := model._meta.database).thread_safe and not database.is_closed():
                database.close()
