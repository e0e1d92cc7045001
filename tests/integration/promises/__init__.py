"""The test of promises: random commands on sites of every shape, while clients write.

A seed decides the sites and the commands. Some commands fail or are repeated, some run at the same
time, and some meet a killed service or a full disk. They run as in a script: without a terminal,
and with ``--yes``. After each, failed or not, a model checks four promises:

- Every acknowledged write or upload is there. Only a restore or a developer's migration may drop
  one, and then prints an undo that brings it back.
- A stranger is still refused, and was all along. An SSH key or mail login reaches only its app.
- Exit status 0 means that what the command said is so.
- No other site has changed.

The model reads only what a user sees: output, exit status and HTTP. The tests play fixed seeds. A
long run, as root, goes on after a broken promise and ends with a summary::

    OOD_PROMISES_SEED=1 OOD_PROMISES_SECONDS=3600 python -m tests.integration.promises

It plays the seeds 1000, 1001 and so on, each on a new machine, which bounds its disk and memory.
Where MongoDB is installed, every fourth is negative, which gives it a site with that engine.
Without ``OOD_PROMISES_SECONDS``, it plays only the given seed: that replays a failure's commands,
though not its timing. ``OOD_TEST_PYTHON`` names the interpreter of another ood to test.
:mod:`.cluster` plays the same model on three machines, and :mod:`.sources` with changing sources.
"""
