"""Marks the few tests that run once more, alone, after a failure. No other test is retried."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from typing import TypeVar
from unittest import TestCase

Method = TypeVar("Method")


def retried(because: str) -> Callable[[Method], Method]:
    """Allow one retry of a test that can fail for a reason outside ood.

    Never use it on a test of dropped connections or lost writes: there, a rare failure is the bug.
    """

    def mark(method: Method) -> Method:
        if not inspect.isfunction(method):
            raise TypeError("mark single tests, so that a new test isn't retried by accident")
        method.retried_because = because
        return method

    return mark


def may_retry(test: TestCase) -> bool:
    return hasattr(getattr(test, test._testMethodName), "retried_because")
