"""Keeps apps' users from having systemd start programs for them, outside their sandbox.

By default polkit lets every user enable lingering for itself. That starts its own service manager,
which runs the units in its home, and whatever ``systemd-run --user`` asks for.
"""

from __future__ import annotations

from pathlib import Path

from ood.common.system import USER_PREFIX

DIRECTORY = Path("/etc/polkit-1")
_ACTION = "org.freedesktop.login1.set-self-linger"
_NOTE = 'Written by "ood install": apps get no service manager of their own.'

FILES = {
    "rules.d/60-ood.rules": f"""\
// {_NOTE}
polkit.addRule(function (action, subject) {{
    if (action.id == "{_ACTION}" && subject.user.indexOf("{USER_PREFIX}") == 0)
        return polkit.Result.NO;
}});
""",
    "localauthority/10-vendor.d/ood.pkla": f"""\
# {_NOTE}
[ood]
Identity=unix-user:{USER_PREFIX}*
Action={_ACTION}
ResultAny=no
ResultInactive=no
ResultActive=no
""",
}
"""Texts by their paths in ``DIRECTORY``; the second is for polkit 0.105, as on Ubuntu 22.04."""
