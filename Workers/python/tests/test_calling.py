"""The arguments that a task's function gets."""

from __future__ import annotations

import functools
import unittest
from collections.abc import Callable
from typing import Any

from flotilla import Task, _calling


def call(function: Callable[..., Any]) -> Any:
    return _calling.bind(function, Task)("input", "task")


class CallingTests(unittest.TestCase):
    def test_defaults_are_kept(self) -> None:
        self.assertEqual(call(lambda value, dry_run=False: (value, dry_run)), ("input", False))
        self.assertEqual(call(lambda value, *, width=200: (value, width)), ("input", 200))
        self.assertEqual(call(lambda *values, **options: (values, options)), (("input",), {}))
        self.assertEqual(call(functools.partial(lambda value, width: (value, width), width=3)), ("input", 3))
        self.assertEqual(call(lambda value=1: value), "input")
        self.assertEqual(call(lambda: 1), 1)
        self.assertEqual(call(max), "u")

    def test_the_task_goes_to_the_parameter_that_asks_for_it(self) -> None:
        def annotated(value: str, width: int = 200, job: Task | None = None) -> object:
            return value, width, job

        self.assertEqual(call(annotated), ("input", 200, "task"))
        self.assertEqual(call(lambda value, job: (value, job)), ("input", "task"))
        self.assertEqual(call(lambda value, task=None: (value, task)), ("input", "task"))
        self.assertEqual(call(lambda *, task: task), "task")

    def test_a_function_that_needs_more_is_refused_at_once(self) -> None:
        with self.assertRaisesRegex(TypeError, "give width a default"):
            _calling.bind(lambda value, task, width: None, Task)
