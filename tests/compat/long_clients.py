"""The mixed-version client tests of test_clients.py, including the cases that inject faults."""

from __future__ import annotations

import test_clients


class LongMixedClientsTest(test_clients.MixedClientsTest):
    extent = "all"
