"""Errors of other languages keep their fields."""

from dataclasses import dataclass

import pytest

import flotilla
from flotilla._error_classes import restore


@flotilla.error
class PlainCard(Exception):
    pass


@flotilla.error
@dataclass
class DataCard(Exception):
    code: int = 0


@pytest.mark.parametrize("annex", ["$baseFields", "$fields", "$derived"])
@pytest.mark.parametrize("name", ["PlainCard", "DataCard"])
def test_a_java_exception_keeps_its_fields(name: str, annex: str) -> None:
    restored, _ = restore({"type": name, "value": {"message": "no", "$base": name, annex: {"code": 7}}})
    assert vars(restored)["code"] == 7


def test_a_java_exception_keeps_its_message() -> None:
    assert str(restore({"type": "PlainCard", "value": {"message": "no"}})[0]) == "no"


def test_java_fields_that_do_not_fit_are_logged(caplog: pytest.LogCaptureFixture) -> None:
    assert restore({"type": "DataCard", "value": {"$baseFields": {"code": "seven"}}})[0] == DataCard()
    assert "DataCard comes back without" in caplog.text
