"""The operation that lists the apps with a recipe."""

from __future__ import annotations

from ood.api.operation import OperationGroup, RunsOn, operation
from ood.api.responses import WebRequest
from ood.model.apps.recipes import CatalogApp
from ood.model.data.engines import TITLES
from ood.model.values.units import parse_size_bytes
from ood.recipes.format import PREFIX, peak_memory_bytes
from ood.recipes.guides import guide_sections
from ood.recipes.shipped import catalog
from ood.system.machine import free_bytes


class CatalogHandlers(OperationGroup):
    """The API handler for the catalog."""

    @operation("GET /catalog", "Catalog", place=RunsOn.THIS)
    async def get_catalog(self, _request: WebRequest) -> object:
        """The well-known apps that can be created from a source such as app:ghost."""
        free = free_bytes()
        apps = [
            CatalogApp(
                source=PREFIX + name,
                title=recipe.title,
                description=recipe.description,
                website=recipe.website,
                package=recipe.package,
                database=TITLES.get(recipe.database, ""),
                memory_bytes=parse_size_bytes(recipe.memory),
                install_memory_bytes=parse_size_bytes(recipe.install_memory),
                fits=peak_memory_bytes(recipe) <= free,
                license=recipe.license,
                password=recipe.password,
                guide=guide_sections(recipe),
            )
            for name, recipe in catalog().items()
        ]
        return {"apps": apps}
