"""Measures the memory of this process."""

from __future__ import annotations

import mmap

from libring._native.simulated import simulated_process


def private_bytes() -> int:
    """The resident memory that no file backs. A child of fork() starts with all of it.

    It is 0 without Linux's /proc, and in a simulation.
    """
    if simulated_process():
        return 0
    try:
        with open("/proc/self/statm", "rb") as file:
            _, resident, shared, *_ = map(int, file.read().split())
    except OSError:
        return 0
    return (resident - shared) * mmap.PAGESIZE
