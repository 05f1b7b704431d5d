"""Tests workflows on a simulated fleet, against recorded histories, and against a live fleet's open runs."""

from ._deploy import UnsafeDeploy, check_deploy
from ._replay import ReplayMismatch, replay
from ._simulation import Simulation, simulation

__all__ = ["ReplayMismatch", "Simulation", "UnsafeDeploy", "check_deploy", "replay", "simulation"]
