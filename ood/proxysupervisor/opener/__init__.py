"""Opens files and sockets for unprivileged proxy processes, like OpenSSH's monitor.

A proxy process sends requests (:mod:`ood.proxy.ipc.opener`) over a socket that it has inherited.
The helper (``server``) checks whether the service allows them. A separate process (``process``)
opens the files, because a disk may hang.
"""
