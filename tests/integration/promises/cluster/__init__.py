"""The test of promises on three machines, each with its own disk and users.

Each command is given on a random machine, and visitors arrive at all of them. Machines lose power,
are cut off or absent; they are removed, come back with their old disks, and join again. The model
is that of a single machine, with three more promises:

- Nothing that must happen once happens twice: a job's slot, a migration, holding the floating
  address, and running a site that has its data on one machine.
- A command means the same on every machine, and visitors see the same through each.
- A command that has missed a machine names it, doesn't exit with 0, and takes effect there later.

The variables are those of the test on one machine::

    OOD_PROMISES_SEED=1 OOD_PROMISES_SECONDS=3600 python -m tests.integration.promises.cluster

Only such a run limits the pauses of the floating address; the fixed seed asserts no durations.
The disks are in memory, so a power failure loses nothing that a process has written.
"""
