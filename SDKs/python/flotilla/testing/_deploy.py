"""Checks new code against the open runs of a live fleet."""

from collections.abc import Iterable
from typing import Any

from .._encoding import present
from .._host import Definition
from .._interceptors import Interceptor
from .._services import Service
from .._session import Document, Session, addresses
from .._workflows import Workflow, identify


class UnsafeDeploy(AssertionError):
    """New code would not continue some open runs as they were recorded."""

    def __init__(self, report: str, findings: Iterable[Document] = ()) -> None:
        super().__init__(report)
        #: The findings as text.
        self.report = report
        #: Each has the run's `id`, `type` and `version`, a `verdict` and a `reason`.
        self.findings = list(findings)


async def check_deploy(
    definitions: Iterable[Definition],
    join: str | Iterable[str],
    *,
    token: str | None = None,
    certs: object = None,
    types: Iterable[Workflow[Any, Any] | str] | None = None,
    sample: int | None = None,
    interceptors: Iterable[Interceptor] = (),
) -> Document:
    """Replays a fleet's open runs against this code. No step runs, and no run changes. Raises `UnsafeDeploy`.

    `join`, `token` and `certs` are as for `Client`. `types` selects the workflows to check, and `sample` limits the
    runs of each shape. The result has `checked`, `skipped` and `report`.
    """
    if isinstance(types, str | Workflow):
        types = [types]
    names = None if types is None else [identify(each, None)[0] for each in types]
    replayed = [each for each in definitions if not isinstance(each, Service)]
    settings = {"join": addresses(join), "token": token, "certs": certs}
    async with Session("client", settings, replayed, interceptors=interceptors) as session:
        result: Document = await session.request("POST", "/host/check-deploy", present(types=names, sample=sample))
    if result["findings"]:
        raise UnsafeDeploy(result["report"], result["findings"])
    return result
