"""A support chat whose conversations survive a crash."""
