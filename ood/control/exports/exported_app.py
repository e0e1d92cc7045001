"""Derives the settings in an app's archive, and says what they lack."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from msgspec.structs import replace

from ood.control.clones.rewriting import AddressRewriter
from ood.control.clones.settings import with_file_variables
from ood.control.exports.portable import SettingsFilter, is_remote_source, strings_in, without_login
from ood.control.exports.secret_search import REGISTRY, SecretSearch
from ood.model.data.env_logins import as_placeholders
from ood.model.deployment.adoption import own_directories
from ood.model.deployment.release import Release
from ood.model.document import App, Document, to_plain
from ood.model.logins import Login
from ood.model.schema import APP_KEYS


class ExportedApp:
    """An app's settings without the server's secrets, and without its ties to other apps.

    :param from_files: the variables in its env files.
    :param logins: the databases whose dumps are in the archive.
    :param paths: its directories.
    :ivar settings: plain values.
    :ivar notes: what an archive never has.
    :ivar gaps: what else the app needs, and the archive lacks.
    """

    def __init__(
        self,
        document: Document,
        name: str,
        app: App,
        search: SecretSearch,
        *,
        from_files: Mapping[str, str],
        logins: Sequence[Login],
        paths: Mapping[str, str],
        directory: str,
    ) -> None:
        self._document, self._app, self._search = document, app, search
        self._filter = SettingsFilter(paths, directory, refused=())
        self.notes: list[str] = []
        self.gaps: list[str] = []
        source = app.source or (app.cwd if app.release else None)
        own = replace(
            app.with_source(source and without_login(source), app.ref),
            env=self._variables(from_files, logins, paths),
            directories=own_directories(app),
            running=False,
        )
        self.settings = self._without_secrets(self._filter.settings(to_plain(own)))
        is_protected = document.protectors(name) or document.settings.is_behind_web_server
        if app.serves_http and (is_protected or self._filter.has_dropped_rules):
            self.settings["private"] = True
            self.notes.append(
                "any access rules that another app or a web server applied; it arrives private"
            )
        self.notes += self._notes(source or "")
        self.gaps += (
            f"{other}, which is a separate app; export it too"
            for other in (*document.components(name), *document.companions(name))
        )
        if dropped := sorted(self._filter.dropped & {"routes", "forwardAuth"}):
            self.gaps.append(f"settings that lead to other apps: {', '.join(dropped)}")
        if dropped := sorted(self._filter.dropped - {"routes", "forwardAuth"}):
            self.notes.append(f"settings that concern this server: {', '.join(dropped)}")

    def _variables(
        self, from_files: Mapping[str, str], logins: Sequence[Login], paths: Mapping[str, str]
    ) -> dict[str, str]:
        """Return the variables; those that lead to its databases or files overrule env files."""
        whole, env = with_file_variables(self._app, from_files), dict(self._app.env)
        rewriter = AddressRewriter(paths=dict.fromkeys(paths, ""))
        env |= {key: text for key, text in whole.items() if rewriter.rewrite_path(text) != text}
        for login in logins:
            env |= as_placeholders(whole, login)
            same = (key for key, text in whole.items() if text and text == login.password)
            env |= dict.fromkeys(same, f"{{{login.engine}.password}}")
        for variable, value in (whole | env).items():
            if secret := self._search.find(f"{variable}={value}".encode()):
                env.pop(variable, None)
                said = self.notes if secret.label == REGISTRY else self.gaps
                said.append(f"the variable {variable}, which has {secret.label}")
        if (smtp := self._document.settings.smtp) and smtp.password in whole.values():
            return {key: text for key, text in env.items() if not text or text != smtp.user}
        return env

    def _without_secrets(self, settings: dict[str, Any]) -> dict[str, Any]:
        search, cleaned = self._search.unmistakable(in_packages=False), {}
        for key, value in settings.items():
            cleaned[key] = search.overwrite_json(value)
            is_changed = [*strings_in(cleaned[key])] != [*strings_in(value)]
            if is_changed and not APP_KEYS[key].internal:
                self.gaps.append(f"a secret of this server, overwritten in the setting {key}")
        return cleaned

    def _notes(self, source: str) -> Iterator[str]:
        if self._app.mail or self._app.smtp:
            yield "the mail server's login; to send mail, the app needs another one"
        if self._app.is_program and not self._app.confine:
            yield "permission to run without a sandbox; ood init gives it with -s confine false"
        if self._app.serves_http:
            yield "certificates; the new server has to get its own"
        if source != without_login(source):
            yield f"the token for {without_login(source)}; updates need another one"
        elif source and not is_remote_source(source):
            yield f"its source {source}; updates need a copy of that"
        elif source and not source.startswith(("http", "npm:")):
            yield f"any deploy key for {source}; updates need another one"

    def release(self, record: Release) -> Release:
        """Return the record of its release, without the digests of variables that it lacks."""
        env, built = self.settings.get("env", {}), record.build_variables
        if built:
            digests = {key: digest for key, digest in built.digests.items() if key in env}
            built = replace(built, digests=digests)

        def own(values: Mapping[str, Any]) -> dict[str, Any]:
            kept = {key: text for key, text in values.get("env", {}).items() if key in env}
            return {**values, "env": kept} if "env" in values else dict(values)

        found, config = own(record.found), own(record.config)
        record = replace(record, found=found, config=config, build_variables=built)
        return self._filter.release(record)
