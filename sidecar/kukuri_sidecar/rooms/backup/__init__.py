"""Copies a profile into one file and back. All of it blocks; docs/reference/profile.md has the format."""
