"""Adds, fetches and serves folders. This builds on the store, which must not know it."""
