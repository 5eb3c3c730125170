"""Stores a topic's past messages and exchanges them with neighbours. This package does no I/O."""
