"""Codecs and identifiers: bytes <-> immutable values.

No state, no time, no I/O. Decoders raise DecodeError and no other exception.
"""
