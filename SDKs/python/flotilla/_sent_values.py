"""Encodes the values that workflow code sends."""

from . import _frames as frames
from ._codec import Codec
from ._encoding import encoder
from ._execution import running
from .errors import Unencodable

# Histories from before changed values were refused lack this patch.
_PATCH = "flotilla.refuse-changed-values"


async def encode_in_run(codec: Codec, value: object, is_internal: bool = False) -> bytes:
    """Like `Codec.encode`, but a run that was recorded with a changed value keeps replaying."""
    try:
        return codec.encode(value, is_internal)
    except Unencodable:
        unchecked = encoder(refuses_secrets=False)(value)
        if (execution := running()) is None or await execution.call(frames.PATCHED, _PATCH).reply() == b"true":
            raise
        return unchecked
