"""The test of promises for an app with a past, whose kind of source changes at random.

The app begins in its own directory, a git checkout with data and a ``.env``. It is then deployed
from there, from git, from an archive, and from an artifact that lacks ``ood.json``, between
applies, updates and rollbacks. After each step, it has the right version, all data and its
``.env``, and refuses strangers; ood has printed no warning, and lists no problem. Every third
seed also has the commands of :mod:`.hazards`, which must fail or keep all that.

``python -m tests.integration.promises.sources`` takes the same variables as its parent.
"""
