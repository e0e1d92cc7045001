"""Starts, configures and watches proxy processes.

Proxy processes are unprivileged, and take visitors' connections. They run
:mod:`ood.proxy`, the only code that reads data from the network.
"""
