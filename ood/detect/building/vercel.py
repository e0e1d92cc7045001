"""Reads the cron jobs of vercel.json, which are requests to the app."""

from __future__ import annotations

from collections.abc import Iterator
from shlex import join

from ood.detect.building.facts import DeclaredProcess
from ood.detect.core.project import Project, string_entries

FILE = "vercel.json"
REQUEST = (
    'const e=process.env,[,path,schedule]=process.argv;http.get("http://127.0.0.1:"+e.PORT+path,'
    '{headers:{"user-agent":"vercel-cron/1.0","x-vercel-cron-schedule":schedule,'
    '...e.CRON_SECRET&&{authorization:"Bearer "+e.CRON_SECRET}}},'
    "r=>{console.log(r.statusCode);process.exitCode=+(r.resume().statusCode>299)})"
)
"""Makes Vercel's request. With curl's -H, the secret would show in the process list."""


def cron_jobs(project: Project) -> Iterator[DeclaredProcess]:
    """Yield the cron jobs in vercel.json, as commands that send the app a request."""
    listed = project.settings(FILE).get("crons")
    for job in map(string_entries, listed if isinstance(listed, list) else ()):
        if (path := job.get("path", "")).startswith("/") and (schedule := job.get("schedule")):
            yield DeclaredProcess(
                name=path.partition("?")[0],
                command=join(("node", "-e", REQUEST, path, schedule)),
                schedule=schedule,
                path=path,
                timezone="UTC",
                evidence=project.path(FILE),
            )
