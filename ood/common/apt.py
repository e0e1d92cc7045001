"""Options for running apt unattended."""

QUIET = {"DEBIAN_FRONTEND": "noninteractive", "LC_ALL": "C", "NEEDRESTART_SUSPEND": "1"}
"""Nothing prompts, errors are in English, and ood isn't restarted in the middle of a command."""
LOCK_SECONDS = 600
"""How long to wait for another installation, such as that of an earlier, killed command."""
PATIENT = ("-o", f"DPkg::Lock::Timeout={LOCK_SECONDS}")
