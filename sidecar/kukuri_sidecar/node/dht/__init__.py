"""Runs our Mainline DHT node, and saves its node id and routing table for the next start."""
