"""Lets a model's cache keep only answers that are checked and corrected. LangChain would store them before that."""

from typing import Any

from langchain_core.caches import BaseCache
from langchain_core.globals import get_llm_cache


class DeferredCache(BaseCache):
    """Stands in for the cache of one request."""

    def __init__(self, cache: BaseCache) -> None:
        self._cache, self._entries = cache, list[tuple[Any, ...]]()

    def lookup(self, *key: Any) -> Any:
        return self._cache.lookup(*key)

    async def alookup(self, *key: Any) -> Any:
        return await self._cache.alookup(*key)

    def update(self, *entry: Any) -> None:
        self._entries.append(entry)

    async def aupdate(self, *entry: Any) -> None:
        self.update(*entry)

    def clear(self, **options: Any) -> None:
        self._cache.clear(**options)

    async def store(self) -> None:
        """Follows the checks."""
        for entry in self._entries:
            await self._cache.aupdate(*entry)


def with_deferred_cache(chat: Any) -> Any:
    """Returns a model whose `cache` is a `DeferredCache` if it has any."""
    cache = chat.cache if isinstance(chat.cache, BaseCache) else get_llm_cache()
    return chat if chat.cache is False or cache is None else chat.model_copy(update={"cache": DeferredCache(cache)})
