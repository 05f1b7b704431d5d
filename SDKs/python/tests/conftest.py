from sampling import pytest_collection_modifyitems  # noqa: F401
