#!/bin/bash
# After SIGTERM has ended head, the trap runs, and the script goes on to exit with 0.
trap 'echo cleaning up' EXIT INT TERM
exec 3<>"/dev/tcp/127.0.0.1/$PARTNER"
echo "$PPID $SEALMQ_HEADER_JOB" >&3
head -n 1 <&3 && echo "done" >&3
echo finished
