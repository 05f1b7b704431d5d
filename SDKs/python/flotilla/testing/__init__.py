"""Tests workflows on a simulated fleet, and against recorded histories."""

from ._replay import ReplayMismatch, replay
from ._simulation import Simulation, simulation

__all__ = ["ReplayMismatch", "Simulation", "replay", "simulation"]
