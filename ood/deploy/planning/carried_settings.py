"""Carries a project's settings over to a source that lacks the file which declared them.

A missing file ends its settings only in the repository or directory that had it.
"""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Iterator
from dataclasses import replace
from shlex import quote
from typing import Any

from ood.deploy.planning.situation import Situation
from ood.detect.building.facts import START_COMMAND
from ood.detect.schema.facts import RELEASE_COMMAND
from ood.model.deployment.origins import PACKED, PROCFILE, declaration_of, origin_of
from ood.model.deployment.release import Release
from ood.model.plan import NONE, Declaration
from ood.model.project_config import CLIENT_CA, OWN_FILE, PACKAGE_FILE, ProjectConfig, paths_in
from ood.model.schema import APP_KEYS
from ood.model.values.placeholders import PORT

_OF_SCRIPT = ("args", "interpreter", "nodeArgs")


def with_carried_settings(situation: Situation, exists: Callable[[str], bool]) -> ProjectConfig:
    """Return the project's settings, with those that it takes over from the current release.

    :param exists: whether the new source has a file or directory.
    """
    project, current, origin = situation.project, situation.current, situation.origin
    if current is None:
        return project
    directory = current.found.get("directory", "")

    def has(path: str) -> bool:
        return exists(path) or exists(posixpath.join(directory, path))

    def lacks(file: str) -> bool:
        if file in {OWN_FILE, PACKAGE_FILE}:
            return project.name not in {OWN_FILE, file}
        return not has(file)

    values, carried = {}, {}
    for key, value, where in _declared(situation, current):
        is_deleted = where.origin == origin and origin not in PACKED
        if key not in project.config and lacks(where.file) and not is_deleted:
            values[key], carried[key] = value, where
    if CLIENT_CA in carried and not (posixpath.isabs(values[CLIENT_CA]) or has(values[CLIENT_CA])):
        del carried[CLIENT_CA]
    if current.prebuilt or situation.order.prebuilt:  # the files are arranged in another way
        unfit = {key for key, value in values.items() if not _fits(key, value, has)}
        unfit.update(_OF_SCRIPT if "script" in unfit else ())
        carried = {key: where for key, where in carried.items() if key not in unfit}
    if not carried:
        return project
    config = {**{key: values[key] for key in carried}, **project.config}
    return replace(project, name=project.name or OWN_FILE, config=config, carried=carried)


def _declared(situation: Situation, current: Release) -> Iterator[tuple[str, Any, Declaration]]:
    """Yield what a release's files have declared, as settings."""
    for key, value in current.config.items():
        yield key, value, declaration_of(current, key)
    facts, origin = situation.current_facts, origin_of(current)
    if facts is None:
        return
    steps = [step for step in facts.schema.release if step.evidence != RELEASE_COMMAND]
    if steps and RELEASE_COMMAND not in current.config:
        command = " && ".join(step.command for step in steps)
        yield RELEASE_COMMAND, command, Declaration(origin, _file_of(steps[-1].evidence))
    server = facts.serving.server
    if server and _file_of(facts.serving.evidence) == PROCFILE:
        command = server.command().replace(quote(PORT), "$PORT")
        if "{" not in command.replace("${", ""):  # other placeholders are detected again
            yield START_COMMAND, command, Declaration(origin, PROCFILE)


def _file_of(evidence: str) -> str:
    return posixpath.basename(evidence.partition(",")[0])


def _fits(key: str, value: Any, has: Callable[[str], bool]) -> bool:
    """Whether a setting suits other files. Only those about the layout may not."""
    if key == START_COMMAND:
        return value == NONE or any(map(has, value.split()))
    return all(map(has, paths_in(key, value))) if APP_KEYS[key].shape else True
