"""The profile folder, and the one thread that writes a topic's data into it.

Who owns a connection
---------------------
A topic's history, its state and the index of kept files are SQLite files in WAL mode, and a group's log is a
file that is appended to. One *storage thread* (``writer``) makes every commit, checkpoint and append
of these. The event loop hands it a job, goes on with the network, and is told the outcome. Jobs run in the
order in which they were handed over. Without a profile the databases are in memory, and jobs run at once.

Each SQLite file (``sqlite_file``) has exactly one connection that writes or checkpoints, and it belongs to
that thread. So a checkpoint never overlaps a write, which loses data in SQLite up to 3.51.2. The event loop
reads through a second connection, which is read-only and never waits for a flush. It can see a commit a
moment before it is told of it, so a read of several statements takes a ``snapshot``. ``database`` is the
event loop's handle of such a file. ``open_files`` chooses which stay open; closing one does not flush it.

What is durable when
--------------------
A commit goes into the file's write-ahead log. From then on it survives a kill, and only then is a write to
the state answered, or a message that no neighbour has. Other messages are committed within 20 ms.

A second after a change, ``node.disk`` has the file checkpointed. That flushes it, to survive a power cut
too, and empties the log, where deleted text would stay. SQLite also leaves copies of deleted rows inside the
file, which ``sqlite_scrub`` then overwrites. A disk that needs longer than that second delays further writes,
but neither reads nor the network.

The checkpoint waits while every commit since the last one has claimed ``only_added``. A second thread then
flushes just the log (``sqlite_log``), and writes go on. A commit that claims nothing or fails ends the wait,
as does closing the file, a long log, or ten idle seconds.

A record of a group's log is flushed before it is sent or its call is answered. The small JSON files
(``profile``) are replaced whole and flushed, by any worker thread, and keep the fields of newer releases.

What happens on failure
-----------------------
A commit that fails changes nothing. The file gets a ``trouble``, which health reports, and is tried again
every second. Meanwhile writes to the state fail, as do messages that no neighbour takes. Other messages wait
in memory, and nothing is fetched.

A damaged file is moved aside, and its intact rows are copied into a new one. If another program replaces a
file that we have open, as sync clients do, we notice it before the next answer and write our content back.

Two connections need a small file of shared memory. If a full disk or the file system does not allow that,
both threads take turns on the one that writes. Only then can a read wait for a flush.
"""
