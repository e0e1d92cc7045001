"""Arranges the help page of a well-known app."""

from __future__ import annotations

from shlex import quote

from ood.model.apps.recipes import GuideSection
from ood.recipes.format import Recipe

TITLES = {
    "login": "First login",
    "users": "Users",
    "files": "Files",
    "configuration": "Configuration",
    "mail": "Mail",
    "moving": "Bring an existing installation",
}


def guide_sections(recipe: Recipe) -> tuple[GuideSection, ...]:
    texts = {title: getattr(recipe.guide, field).strip() for field, title in TITLES.items()}
    return tuple(GuideSection(title, text) for title, text in texts.items() if text)


def guide_page(name: str, recipe: Recipe) -> str:
    """Return the page in Markdown, with APP in place of the app's name."""
    paragraphs = [
        f"# {recipe.title}",
        f"{recipe.description.removesuffix('.')}. Licence: {recipe.license}. "
        f"Its own manual: <{recipe.website}>",
        f"To install it, run `sudo ood init APP app:{quote(name)}`, where APP is its domain.",
        *(f"## {section.title}\n\n{section.text}" for section in guide_sections(recipe)),
    ]
    return "\n\n".join(paragraphs).replace("{app}", "APP") + "\n"
