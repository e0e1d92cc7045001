"""Tests of ood features that span the machines of a cluster."""
