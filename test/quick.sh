#!/bin/sh
# The quick tests, for `npm run check`: half of them in each of two processes.
half() {
  exec tools/bin/node --test --test-isolation=none --test-shard="$1/2" \
    "brick/**/!(archive-run|changed-locations|copy|gateway|local-copy-policy|map-table|memory-bounds|repository|encrypted-copy|encryption|fill-weights|retired-branches|rewrite-plan|snapshot-taker|copy-budget|gateway-faults|startup-reserve|map-fuzz|loss-patterns|room-balance|cross-shard-writes|store-crash|store-kill|store-real|thirty-archives|threads|uncached-file|zero-fill).test.ts" \
    "control/**/!(any-command|backup-spread|cluster-machine|control-io|snapshot-histories|snapshots-io|view-planner|backup-histories|http-api|raft-store-full|raft-fuzz|raft-store-crash|raft-store-io|raft-driver-io).test.ts" \
    "iscsi/**/!(login-flood|portal).test.ts" \
    "tools/**/!(every-store|pid-file|idle-memory|late-listener|stopped-files|start-room|filled-store|peerstripe).test.ts" "test/mutants/*.test.ts" "test/{layers,prose}.test.ts"
}

output=$(mktemp)
trap 'rm -f "$output"' EXIT
half 2 > "$output" 2>&1 &
second=$!
trap 'kill "$second"; exit 130' INT TERM
(half 1)
first_failed=$?
wait "$second"
second_failed=$?
cat "$output"
exit $((first_failed || second_failed))
