"""Topic history without I/O: the messages that a member keeps, and how neighbours exchange them."""
