"""Tests of site data: databases and full copies of a site."""
