"""Runs modules of ood as helper programs, with typed requests and results."""
