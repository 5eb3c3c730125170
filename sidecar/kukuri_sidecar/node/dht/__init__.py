"""The Mainline DHT as a service of the node: lookups, and the state that is saved for the next start."""
