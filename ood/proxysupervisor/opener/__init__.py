"""Opens files and sockets for proxy processes, which lack the rights, like OpenSSH's monitor for
its child.

A proxy process sends requests (:mod:`ood.proxy.ipc.opener`) over a socket that it has inherited.
The helper (``server``) checks whether the service allows them. A separate process (``opening``)
opens the files, because a disk may hang.
"""
