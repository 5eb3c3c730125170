"""`make day`: what an ordinary day of a laptop costs, and how soon friends meet again."""
