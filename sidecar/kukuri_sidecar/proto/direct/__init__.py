"""The receiving side of direct messages: queues and duplicate detection, without I/O."""
