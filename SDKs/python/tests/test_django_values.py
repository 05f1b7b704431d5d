"""Django's own values and errors."""

from decimal import Decimal
from unittest.mock import Mock

import pytest
from django.core.exceptions import ValidationError
from django.db.models import QuerySet
from django.utils.functional import lazystr

import flotilla
from flotilla._encoding import encode
from support import result_of

pytestmark = pytest.mark.flotilla


@flotilla.error
class BadSignUp(ValidationError):
    pass


def facts(error):
    if hasattr(error, "error_dict"):
        return {field: list(map(facts, errors)) for field, errors in error.error_dict.items()}
    return [str(error), error.messages, [each.code for each in error.error_list]]


@pytest.mark.parametrize(
    "error",
    [
        BadSignUp("100% wrong"),
        BadSignUp(lazystr("over %(limit)d"), "max", {"limit": 5}),
        BadSignUp("over %(limit)d%%", "max", {"limit": Decimal(5)}),
        BadSignUp(["one", ValidationError("two", "second")]),
        BadSignUp({"email": ValidationError(lazystr("taken"), "unique", {"model": object()})}),
    ],
)
async def test_a_registered_validation_error_keeps_its_messages_and_codes(error):
    @flotilla.step
    async def clean() -> None:
        raise error

    @flotilla.workflow
    async def sign_up():
        try:
            await clean()
        except BadSignUp as caught:
            return facts(caught)

    assert await result_of(sign_up) == facts(error)


def test_a_lazy_text_is_refused_with_the_advice_to_evaluate_it():
    with pytest.raises(flotilla.Unencodable, match=r"at label: .*str\(\)"):
        encode({"label": lazystr("Paid")})


@flotilla.error
class LazyRefusal(Exception):
    def __init__(self, label):
        super().__init__(label)
        self.label = label


async def test_a_registered_error_keeps_a_lazy_text():
    @flotilla.step
    def reserve() -> None:
        raise LazyRefusal(lazystr("Out of stock"))

    @flotilla.workflow
    async def order():
        try:
            await reserve()
        except LazyRefusal as caught:
            return [str(caught), caught.label]

    assert await result_of(order) == ["Out of stock"] * 2


async def test_a_step_keeps_its_result_if_its_connection_fails_to_close(monkeypatch, caplog):
    pytest.importorskip("django.db")
    database = Mock()
    monkeypatch.setattr(flotilla._django, "_database", lambda: database)

    @flotilla.step
    def charge() -> int:
        database.close_old_connections.side_effect = OSError("cannot close")
        return 7

    @flotilla.workflow
    async def pay() -> int:
        return await charge()

    assert await result_of(pay) == 7
    assert "cannot close" in caplog.text


async def test_a_step_that_is_annotated_as_none_may_return_a_value_without_json():
    @flotilla.step
    def save() -> None:
        return QuerySet()

    @flotilla.workflow
    async def saving() -> bool:
        return await save() is None

    assert await result_of(saving)


def test_the_refusal_of_a_query_set_suggests_a_list():
    with pytest.raises(flotilla.Unencodable, match=r"list\("):
        encode(QuerySet())
