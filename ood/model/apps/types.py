"""App types. This module imports nothing, so commands can import it cheaply."""

NODE = "node"
"""Servers that ood runs: Node.js, or others."""
WORKER = "worker"
"""Programs that ood keeps running, and that don't listen: queue workers, bots."""
JOB = "job"
"""Programs that run on a schedule, or on demand."""
PROXY = "proxy"
"""Servers that ood doesn't run."""
STATIC = "static"
"""Static files."""
APP_TYPES = (NODE, WORKER, JOB, PROXY, STATIC)
PROGRAMS = (NODE, WORKER, JOB)
"""Types that ood runs."""
LONG_RUNNING = (NODE, WORKER)
"""Types with long-running workers, which are restarted when they exit."""
BUILT = (*PROGRAMS, STATIC)
"""Types that have files here, which ood can build from sources."""
HTTP_TYPES = (NODE, PROXY, STATIC)
"""Types that visitors reach: they have host names and a port."""
CRON = "cron"
TASK_NOUNS = {CRON: "cron job", WORKER: "background worker"}
"""Kinds of tasks, which belong to an app. Logs and reports call a task ``KIND.NAME``."""
