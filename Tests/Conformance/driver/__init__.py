"""The driver of the conformance suite. See README.md in the folder above."""
