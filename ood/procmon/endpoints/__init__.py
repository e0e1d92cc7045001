"""Endpoints: how connections reach an app's processes.

They arrive through the preload module in a joined process, Node's cluster channel, or a TCP port.
"""
