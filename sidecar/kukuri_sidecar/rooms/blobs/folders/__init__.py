"""Folders on the disk (docs/reference/files.md). This knows neither the store above it nor any peer."""
