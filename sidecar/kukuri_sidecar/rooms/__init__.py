"""What is built on topics: history, state, groups, accounts, files, streams, requests and backups."""
