"""Warns of calls of a step that a replay or a retry cannot reproduce. Only its first calls are checked."""

import contextlib
import weakref
from collections.abc import Callable, Iterator

from ._encoding import warn

_CALLS_MAX = 100


def _has_iterator(args: tuple[object, ...], kwargs: dict[str, object]) -> bool:
    """Whether a call has an argument that one attempt can use up."""
    return any(issubclass(type(each), Iterator) for each in (*args, *kwargs.values()))


class Hazards:
    """The checks of one step. Its copies share them."""

    def __init__(self) -> None:
        self.calls_left = _CALLS_MAX
        self._last_call: tuple[object, ...] = ()
        self._last_object: tuple[Callable[[], object], dict[str, object]] = (object, {})

    def check_object(self, name: str, call: tuple[object, ...], function: Callable[..., object]) -> None:
        """Compares a call with the previous one. Fingerprints leave `self` out, because it often holds settings."""
        with contextlib.suppress(AttributeError, TypeError):
            instance = function.__self__  # type: ignore[attr-defined]
            members = {key: value for key, value in list(vars(instance).items()) if type(value) in (str, int)}
            if call == self._last_call and instance is not self._last_object[0]() and members != self._last_object[1]:
                self._report(
                    f"two calls of step '{name}' differ only in self, so they swap their results if a replay reorders "
                    "them; give each a key with .options(key=...)"
                )
            else:
                self._last_call, self._last_object = call, (weakref.ref(instance), members)

    def check_arguments(self, name: str, before: bytes, after: bytes) -> None:
        """Compares the descriptions of a call at its start and at its end."""
        self.calls_left -= 1
        if before != after:
            self._report(
                f"an argument of step '{name}' has changed while it ran; a replay lacks what a step changes, so return "
                "the new value instead"
            )

    def check_repeatable(self, name: str, args: tuple[object, ...], kwargs: dict[str, object]) -> None:
        """Checks a call that may get several attempts."""
        if self.calls_left > 0 and _has_iterator(args, kwargs):
            self._report(f"step '{name}' takes an iterator, so a retry gets only what is left of it; pass a list")

    def _report(self, text: str) -> None:
        self.calls_left = 0
        warn(text)
