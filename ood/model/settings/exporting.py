"""Classifies settings by whether an app's archive has them. An unlisted one stays behind."""

from ood.model.settings.cloning import COPIED, REWRITTEN

GRANTED = frozenset({"systemPackages", "postgresExtensions"})
"""They act as root or as a superuser, so an archive only asks for them."""

EXPORTED = (
    COPIED
    | REWRITTEN
    | {
        *("release", "source", "ref", "answers", "origins", "env", "rolledBack", "maintenance"),
        *("domains", "hsts", "instances", "spare", "runTasks", "backupInterval"),
        *("basicAuth", "basicAuthPaths", "basicAuthHeader", "private", "rules", "redirects"),
        *("headers", "requestHeaders", "directories", "securityUpdates", "updateSchedule"),
        *("allowOutgoing", "allowRead", "allowWrite"),
    }
)

WITH_PATHS = frozenset(
    {
        *("root", "index", "fallback", "frontend", "directories", "redirectsFile", "errorPages"),
        *("clientCa", "watch", "allowRead", "allowWrite", "allowRun", "backupExclude"),
    }
)
"""Their paths are read by ood, or opened to the app, so they must be among its own files."""

OF_SERVER = frozenset(
    {
        *("port", "user", "group", "cwd", "checkout", "installed", "machines", "confine"),
        *("accessId", "formerNames", "linkKey", "cloneOf", "clonedSource", "clonedSecrets"),
        *("previewOf", "previewBranch", "previewPushed", "forgeTokenServers", "smtp", "mailFrom"),
        *("mail", "previewPassword", "backups"),
    }
)
"""Nobody has to be told that these stay behind, or is told in other words."""
