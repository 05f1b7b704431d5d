"""Lists that survive `continue_as_new`."""

from types import GenericAlias
from typing import Generic

from . import _defaults, _field_sets
from . import _frames as frames
from ._codec import Codec
from ._encoding import options
from ._execution import required
from ._transcript_versions import Write, versions_of
from ._typing import JSON, TypeForm, Value


class Transcript(Generic[Value]):
    """A list that survives `continue_as_new`, and stores each item once, such as the messages of a conversation.

    Each run has its own, which is empty at first. It behaves like a variable of the workflow function, so steps cannot
    use it.
    """

    def __init__(self, name: str, type: TypeForm[Value] = JSON) -> None:
        self.name = name
        self._codec = Codec(GenericAlias(list, (type,)), f"an item of transcript '{name}'", must_decode=True)

    async def append(self, *items: Value) -> None:
        """Appends items. Raises `ResultTooLarge` beyond 8 MiB in a run, or 3 MiB in one execution."""
        if items:
            await self._write("append", list(items))
        else:
            await self._call("append", b"[]")

    def _payload(self, added: list[Value]) -> bytes:
        codec = self._codec
        # Without the marks, each read would record a copy of the transcript with its defaults.
        payload = _defaults.mark_unset(added, codec.check(added, is_internal=True)[0], codec.has_models)
        return _field_sets.listed(added, payload, True) if codec.has_patches else payload

    async def read(self) -> list[Value]:
        """Returns a copy of all items. The run pauses if one does not decode."""
        items = await self._read()
        versions_of(self.name).note_read(items)
        return items

    async def _read(self) -> list[Value]:
        execution, sent = required("a transcript"), await self._call("read")
        marked = _field_sets.unlisted(sent)
        payload = _defaults.unmarked(marked)
        items: list[Value] = await execution.decode(
            self._codec.decode, payload, f"transcript '{self.name}'", marked=None if marked is payload else marked
        )
        execution.compare("transcript", self.name, payload, items)
        return _field_sets.restored(items, sent)

    async def clear(self) -> None:
        """Removes all items, for example to replace them with a summary."""
        await self._write("clear", [])

    async def _write(self, action: str, items: list[Value]) -> Write:
        """A replacement keeps the present items if the new ones do not encode, or exceed a limit."""
        versions, payload = versions_of(self.name), b"" if action == "clear" else self._payload(items)
        versions.pending += 1
        try:
            await self._call(action, payload)
        finally:
            versions.pending -= 1
        return versions.note_write(len(items), removes=action != "append")

    async def _call(self, action: str, payload: bytes = b"") -> bytes:
        # A cancellation between `clear` and `append` would lose the items.
        return await required("a transcript").ask(frames.TRANSCRIPT, self.name, options(action=action), payload)
