"""Runs tests/clients/run.py in any supported version of Python."""

import contextlib
import os
import runpy
import unittest


def enter(add_cleanup, manager):
    stack = contextlib.ExitStack()
    add_cleanup(stack.close)
    return stack.enter_context(manager)


@contextlib.contextmanager
def chdir(path):
    earlier = os.getcwd()
    os.chdir(path)
    try:
        yield
    finally:
        os.chdir(earlier)


if not hasattr(unittest.TestCase, "enterContext"):  # the tests use these additions of Python 3.11
    contextlib.chdir = chdir
    unittest.TestCase.enterContext = lambda case, manager: enter(case.addCleanup, manager)
    unittest.TestCase.enterClassContext = classmethod(lambda case, manager: enter(case.addClassCleanup, manager))

runpy.run_path(os.path.join(os.path.dirname(__file__), "..", "clients", "run.py"), run_name="__main__")
