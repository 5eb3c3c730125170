"""What the node remembers between runs: the formats of the state files, restoring and saving."""
