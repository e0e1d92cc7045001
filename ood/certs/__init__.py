"""Certificates: obtained by ACME, read from files, or signed by a local CA.

The service uses ``service.py``; the rest of the package and cryptography are imported only when
a certificate is needed. The names in :mod:`~ood.certs.interfaces` are txacme's.
"""
