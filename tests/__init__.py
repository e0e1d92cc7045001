"""Tests, in packages that mirror ``ood/``; ``tests/integration`` runs the whole service.

Results must not depend on the user, shell or machine that runs them.
"""

import os
import resource
import tempfile
import time

from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import providers
from twisted.trial import _synctest

from tests.support.spawning import spawn_without_forking

# No deadlines, because a busy machine is slow. Examples are the same in every run, so that a
# failure points to a code change.
settings.register_profile(
    "ood",
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow],
    derandomize=True,
    max_examples=50,
)
settings.load_profile("ood")
# Hypothesis mixes in constants of the modules imported so far, which depend on the tests that
# a process has happened to get. It has no setting for this.
providers.is_local_module_file = lambda _: False
# Before each test, trial resets the warning registries of thousands of modules. Python does that
# by itself when trial then changes the filters.
_synctest._setWarningRegistryToNone = lambda _: None
spawn_without_forking()

# Raise the open file limit as the service does: some tests need more than the usual 1024.
_, _most = resource.getrlimit(resource.RLIMIT_NOFILE)
resource.setrlimit(resource.RLIMIT_NOFILE, (min(_most, 65_536), _most))
# Apps that run as other users must be able to read test files, whatever the caller's umask.
os.umask(0o022)
# Ignore TMPDIR: Unix socket paths are limited to 107 bytes, and every user needs access.
tempfile.tempdir = "/tmp"
# An outbound HTTP proxy can't reach the tests' local servers.
for _name in ("no_proxy", "NO_PROXY"):
    os.environ[_name] = f"127.0.0.1,localhost,.localhost,::1,{os.environ.get(_name, '')}".strip(",")
# Keep the developer's own environment settings out of the tests.
for _name in (
    "NO_COLOR",
    "FORCE_COLOR",
    "NODE_OPTIONS",
    "NODE_ENV",
    "NODE_PATH",
    "OOD_HOME",
    "PORT",
):
    os.environ.pop(_name, None)
# Moved to another variable, so that trial's workers inherit it.
_extra_cas = os.environ.setdefault("OOD_TEST_EXTRA_CAS", os.environ.pop("NODE_EXTRA_CA_CERTS", ""))
FOR_REGISTRY = {"NODE_EXTRA_CA_CERTS": _extra_cas} if _extra_cas else {}
"""Variables only for processes that reach the real npm registry: with a large bundle of CAs, every
start of Node 20 takes three times as long.
"""
# No test may ask a real registry for advisories.
os.environ["OOD_AUDIT_ON_REQUEST"] = "1"
# Nor a real name server or nodejs.org, and no line of Node.js ends while the tests age.
os.environ.update(OOD_NAME_SERVER="none", OOD_NODE_DATE="2026-12-01")
# A busy or full test machine is no problem of the service under test.
os.environ["OOD_SHARED_MACHINE"] = f"/:/tmp:/var/tmp:/dev/shm:{os.path.dirname(__file__)}"
os.environ["TERM"] = "xterm"
os.environ["TZ"] = "UTC"
time.tzset()
for _name in [name for name in os.environ if name.startswith(("GIT_", "LISTEN_", "NOTIFY_"))]:
    del os.environ[_name]
