"""Puts the services of ``node`` and ``rooms`` together, and looks at them as a whole."""
