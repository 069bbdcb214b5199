"""Where a worker's processors execute: in its own threads, or in child processes.

`processes` keeps a child for each slot. `remote` is the supervisor's side of one child, and `child` is the other side.
They talk by `channel`. `launch` starts and ends processes, and `program` carries the processors to a spawned child.
"""
