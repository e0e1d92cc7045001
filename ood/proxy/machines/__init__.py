"""Requests that one machine of a cluster forwards to another one.

Not imported on a standalone machine.

The machine that receives a request applies all rules of the app, once: limits, passwords,
maintenance, the access log. If it has no worker for the app, or the client has a session with a
worker of another machine, it forwards the request to that machine (chosen by
:mod:`~ood.proxy.machines.registry`), which passes it to a worker, wakes the app or declines it, and
never forwards it again. The first machine's data about the client is sent along
(:mod:`ood.proxy.core.envelope`).

TLS authenticates the machines: both sides use the same certificate, whose key only members of the
cluster have, and trust no other. It differs from the certificate of the machines' APIs, because
proxies handle untrusted data, and compromising one must not give control of every machine.
"""
