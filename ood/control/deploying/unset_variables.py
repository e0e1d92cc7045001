"""Names the unset variables that may explain a failed deployment."""

from __future__ import annotations

import re
from collections.abc import Sequence

from ood.errors import WorkerError
from ood.model.remedies import variables_remedy
from ood.model.variable_table import VariableRow, describe_unset, new_unset_variables
from ood.procmon.core.variables import is_unrelated
from ood.text.encoding import without_colours

_NAME = re.compile(r"\b(?:[A-Z][A-Z\d]*_\w+|(?<=env\.)\w+|(?<=[\"'])[A-Z\d]+(?=[\"']))")
"""A single word, as in "Invalid URL", counts only if it is written as a variable."""


def name_unset_variables(
    error: WorkerError, app: str, table: Sequence[VariableRow], then: str
) -> None:
    """Offer to set the variables that an error mentions, and those that its version has added.

    :param then: the subcommand that repeats the deployment.
    """
    lines = map(without_colours, (error.message, *error.log))
    words = {word for line in lines if not is_unrelated(line) for word in _NAME.findall(line)}
    mentioned = [row.name for row in table if not row.set_by and row.name in words]
    offered = {remedy: _offered(remedy.command) for remedy in error.remedies}
    known = set[str]().union(*offered.values())
    if not known.issuperset(mentioned):
        text = f"the error mentions {describe_unset(mentioned)}"
        others = (
            each for each, names in offered.items() if not names or names - {*mentioned, "NAME"}
        )
        error.set_remedies(variables_remedy(text, app, mentioned, then), *others)
    new = [name for name in new_unset_variables(table) if name not in {*known, *mentioned}]
    if new and not error.is_transient:
        text = f"this version reads {describe_unset(new)}"
        error.add_remedies(variables_remedy(text, app, new, then))


def _offered(command: str) -> set[str]:
    return {*re.findall(r" -s env\.(\w+)", command)}
