"""Dialling through the DHT: ``box`` reads the knocks for us, and ``visits`` schedules and writes ours."""
