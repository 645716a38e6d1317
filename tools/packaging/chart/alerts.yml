# Prometheus alerting rules for END. Every brick serves /metrics on its API port; scrape them all in
# jobs named "endisk...". Each brick reports its own view of the cluster-wide metrics, such as
# endisk_bricks_down, so the rules take the maximum. Each mirror is counted by one brick alone, so
# their rules take the sum. All rules keep clusters apart. The label `problem` is the code under
# which `endisk status` explains what to do (docs/reference/problems.md).
groups:
  - name: endisk
    rules:
      - alert: EndiskBrickNotScraped
        expr: up{job=~"endisk.*"} == 0
        for: 1m
        labels:
          severity: warning
          problem: brick_silent
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          action: "check that the brick is running; run `endisk status` on another brick for details"
      - alert: EndiskBrickDown
        expr: max by (cluster) (endisk_bricks_down) > 0
        for: 1m
        labels:
          severity: warning
          problem: brick_down
        annotations:
          summary: "cluster {{ $labels.cluster }}: {{ $value }} bricks are down"
          action: "restart them; `endisk status` says when the rebuild begins"
      - alert: EndiskBrickFailed
        expr: max by (cluster) (endisk_bricks_failed) > 0
        labels:
          severity: warning
          problem: brick_failed
        annotations:
          summary: "cluster {{ $labels.cluster }}: {{ $value }} bricks are considered lost; their data is rebuilt on other bricks"
          action: "run `endisk brick remove NUMBER` once `endisk status` recommends it"
      - alert: EndiskNoLease
        expr: endisk_lease_valid == 0
        for: 1m
        labels:
          severity: critical
          problem: no_leader
        annotations:
          summary: "cluster {{ $labels.cluster }}: brick {{ $labels.brick }} has no lease and serves nothing"
          action: "check that a majority of bricks are running and can reach each other"
      - alert: EndiskNoLeader
        expr: sum by (cluster) (endisk_raft_leader) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "cluster {{ $labels.cluster }}: no brick leads the control plane"
          action: "check that a majority of voters are running and can reach each other"
      - alert: EndiskLinkBroken
        expr: endisk_links_broken > 0
        for: 1m
        labels:
          severity: warning
          problem: link_broken
        annotations:
          summary: "cluster {{ $labels.cluster }}: brick {{ $labels.brick }} reaches {{ $value }} other bricks only through a relay"
          action: "check the network between the bricks that `endisk status` names"
      - alert: EndiskStarved
        expr: endisk_starved > 0
        for: 5m
        labels:
          severity: warning
          problem: brick_starved
        annotations:
          summary: "cluster {{ $labels.cluster }}: brick {{ $labels.brick }} gets too little CPU time"
          action: "check the machine's load, CPU limits and swapping"
      - alert: EndiskMemorySmall
        expr: endisk_memory_needed_bytes > endisk_memory_budget_bytes
        for: 1h
        labels:
          severity: warning
          problem: memory_small
        annotations:
          summary: "cluster {{ $labels.cluster }}: brick {{ $labels.brick }} stores too many chunks for its memory budget"
          action: "restart it with the `--memory` that `endisk status` names"
      - alert: EndiskShardsUnavailable
        expr: max by (cluster) (endisk_shards_unavailable) > 0
        for: 1m
        labels:
          severity: critical
          problem: shards_unavailable
        annotations:
          summary: "cluster {{ $labels.cluster }}: {{ $value }} map shards are unavailable: no complete replica is running, so hosts' I/O is stalled"
          action: "start the bricks that `endisk status` names"
      - alert: EndiskShardsWithoutPrimary
        expr: max by (cluster) (endisk_shards_unled) > 0
        for: 1m
        labels:
          severity: critical
          problem: shards_unled
        annotations:
          summary: "cluster {{ $labels.cluster }}: {{ $value }} map shards have no primary, so hosts' I/O is stalled"
          action: "check that a majority of bricks are running and can reach each other"
      - alert: EndiskReducedRedundancy
        expr: max by (cluster) (endisk_shards_degraded) > 0 or sum by (cluster) (endisk_repair_short_extents) > 0
        for: 15m
        labels:
          severity: warning
          problem: shards_degraded
        annotations:
          summary: "cluster {{ $labels.cluster }}: map shards or data have been under-replicated for 15 minutes"
          action: "start the bricks that are down, or add one"
      - alert: EndiskReplicasDamaged
        expr: max by (cluster) (endisk_replicas_damaged) > 0
        for: 10m
        labels:
          severity: warning
          problem: replicas_damaged
        annotations:
          summary: "cluster {{ $labels.cluster }}: {{ $value }} replicas of map shards have been damaged for 10 minutes"
          action: "keep the other bricks running; start those that are down"
      - alert: EndiskCorruption
        expr: increase(endisk_chunk_corrupt_total[1h]) > 0 or endisk_log_damaged_ranges > 0
        labels:
          severity: critical
          problem: chunks_damaged
        annotations:
          summary: "cluster {{ $labels.cluster }}: brick {{ $labels.brick }} has found damaged data on its disk"
          action: "check its disk and memory; if more damage appears, drain the brick and replace it"
      - alert: EndiskDataLost
        expr: max by (cluster) (endisk_lost_chunks) > 0
        labels:
          severity: critical
          problem: data_lost
        annotations:
          summary: "cluster {{ $labels.cluster }}: {{ $value }} chunks that volumes or snapshots need have no good copy"
          action: "`endisk status` lists the affected volumes, snapshots and ranges, and what to do"
      - alert: EndiskKeyMissing
        expr: endisk_keys_lacking > 0
        for: 1m
        labels:
          severity: warning
          problem: key_missing
        annotations:
          summary: "cluster {{ $labels.cluster }}: brick {{ $labels.brick }} does not have the keys of {{ $value }} encrypted volumes"
          action: "leave the other bricks running; check that they can reach this brick"
      - alert: EndiskRepairStalled
        expr: >-
          sum by (cluster) (endisk_repair_pending_shards) > 0
          and sum by (cluster) (rate(endisk_repair_bytes_total[15m])) + sum by (cluster) (rate(endisk_rebalance_bytes_total[15m])) == 0
        for: 30m
        labels:
          severity: warning
          problem: copies_missing
        annotations:
          summary: "cluster {{ $labels.cluster }}: data is under-replicated, but the rebuild has made no progress for 30 minutes"
          action: "`endisk status` shows what the rebuild is waiting for"
      - alert: EndiskSpace80
        expr: sum by (cluster) (endisk_used_bytes) / (sum by (cluster) (endisk_used_bytes) + sum by (cluster) (endisk_free_bytes)) > 0.8
        for: 10m
        labels:
          severity: warning
          problem: space_low
        annotations:
          summary: "cluster {{ $labels.cluster }} is more than 80 % full"
          action: "plan for another brick"
      - alert: EndiskSpace90
        expr: sum by (cluster) (endisk_used_bytes) / (sum by (cluster) (endisk_used_bytes) + sum by (cluster) (endisk_free_bytes)) > 0.9
        for: 10m
        labels:
          severity: critical
          problem: space_low
        annotations:
          summary: "cluster {{ $labels.cluster }} is more than 90 % full"
          action: "add a brick, or delete or trim data that you do not need"
      - alert: EndiskFull
        expr: min by (cluster) (endisk_full) == 1
        labels:
          severity: critical
          problem: space_exhausted
        annotations:
          summary: "cluster {{ $labels.cluster }} is full: writes of new data are refused"
          action: "add a brick, or delete or trim data that you do not need"
      - alert: EndiskBrickFull
        expr: endisk_full == 1
        for: 10m
        labels:
          severity: warning
          problem: brick_full
        annotations:
          summary: "cluster {{ $labels.cluster }}: brick {{ $labels.brick }} is full: it takes no new data"
          action: "add a brick, or delete or trim data that you do not need"
      - alert: EndiskBackupOld
        expr: max by (cluster) (endisk_backups_old) > 0
        for: 10m
        labels:
          severity: warning
          problem: backup_old
        annotations:
          summary: "cluster {{ $labels.cluster }}: the last good backup of a volume is older than twice its backup interval"
          action: "`endisk backup status` shows which volume, and why"
      - alert: EndiskMirrorSplitBrain
        expr: sum by (cluster) (endisk_mirrors_split_brain) > 0
        labels:
          severity: critical
          problem: mirror_split_brain
        annotations:
          summary: "cluster {{ $labels.cluster }}: {{ $value }} mirrors have had two primaries, and mirror nothing"
          action: "run `endisk mirror demote` at the site whose writes you give up"
      - alert: EndiskMirrorStopped
        expr: sum by (cluster) (endisk_mirrors_stopped) > 0
        for: 5m
        labels:
          severity: warning
          problem: mirror_stopped
        annotations:
          summary: "cluster {{ $labels.cluster }}: {{ $value }} mirrors have no primary, or have not completed a failover, demotion or deletion"
          action: "`endisk status` at both sites says what to do"
      - alert: EndiskMirrorFailing
        expr: sum by (cluster) (endisk_mirrors_failing) > 0
        for: 5m
        labels:
          severity: warning
          problem: mirror_failing
        annotations:
          summary: "cluster {{ $labels.cluster }}: {{ $value }} mirrors cannot work with their other site"
          action: "`endisk mirror status` shows why"
      - alert: EndiskMirrorUnprotected
        expr: sum by (cluster) (endisk_mirrors_unprotected) > 0
        for: 1m
        labels:
          severity: warning
          problem: mirror_unprotected
        annotations:
          summary: "cluster {{ $labels.cluster }}: {{ $value }} synchronous mirrors answer hosts without their secondary"
          action: "`endisk mirror status` shows the fault, or how far the resync is"
      - alert: EndiskMirrorBehind
        expr: sum by (cluster) (endisk_mirrors_behind) > 0
        for: 1m
        labels:
          severity: warning
          problem: mirror_behind
        annotations:
          summary: "cluster {{ $labels.cluster }}: {{ $value }} mirrors lag by more than their RPO"
          action: "check the link and the other site; `endisk mirror status` shows which mirrors"
      - alert: EndiskQuotaNear
        expr: max by (cluster) (endisk_projects_near_quota) > 0
        for: 5m
        labels:
          severity: warning
          problem: quota_near
        annotations:
          summary: "cluster {{ $labels.cluster }}: {{ $value }} projects use 80 % of their quota or more"
          action: "`endisk project list` shows which; free some space, or raise the quota"
      - alert: EndiskQuotaReached
        expr: max by (cluster) (endisk_projects_at_quota) > 0
        labels:
          severity: critical
          problem: quota_reached
        annotations:
          summary: "cluster {{ $labels.cluster }}: the writes of {{ $value }} projects are refused because of their quota"
          action: "`endisk project list` shows which; free some space, or raise the quota"
      - alert: EndiskFlushSlow
        expr: >-
          histogram_quantile(0.99, sum by (cluster, brick, le)
          (rate(endisk_latency_seconds_bucket{kind="flush"}[5m]))) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "cluster {{ $labels.cluster }}: the 99th percentile of flush latency on brick {{ $labels.brick }} is above 0.5 s"
          action: "check its disk; every write waits for the slowest of its bricks"
      - alert: EndiskRestarts
        expr: changes(endisk_boot[1h]) > 3
        labels:
          severity: warning
        annotations:
          summary: "cluster {{ $labels.cluster }}: brick {{ $labels.brick }} has started more than three times in an hour"
          action: "read its log"
      - alert: EndiskDiskCheckOld
        expr: time() - endisk_disk_checked_seconds > 3600
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "cluster {{ $labels.cluster }}: the disks of brick {{ $labels.brick }} were not checked for an hour"
          action: "run `systemctl status endisk-disk-health` on its machine"
      # Every problem of `endisk status` that no rule above has noticed, with its own severity.
      - alert: EndiskProblem
        expr: >-
          max by (cluster, problem, severity)
          (label_replace(endisk_problem{severity!="info"}, "problem", "$1", "code", "(.*)"))
          unless on (cluster, problem) ALERTS{alertname!="EndiskProblem"}
        for: 2m
        annotations:
          summary: "cluster {{ $labels.cluster }} has the problem {{ $labels.problem }}"
          action: "`endisk status` says what to do"
