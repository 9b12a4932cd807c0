# Alerts for Prometheus 2 and later. Scrape /metrics of all nodes with the job name `kvorum`:
#
#   rule_files: [alerts.yaml]
#   scrape_configs:
#     - job_name: kvorum
#       authorization: { credentials_file: password }
#       static_configs: [{ targets: ['n1:8001', 'n2:8001', 'n3:8001'] }]
#
# The rules on `kvorum_condition` repeat the conditions that `kvorum status` lists. The nodes
# decide them, so these rules only say how long each may last.
# `docs` names the page with details.

groups:
  - name: kvorum
    rules:
      # One node that refuses requests may be cut off, so this rule needs all nodes to agree.
      # A serving node without the condition has its quorums, and refuses a keyspace for other reasons.
      - alert: KvorumKeysRefused
        expr: >-
          (max by (job) (kvorum_reads_served{keys="all"}) == 0
          or max by (job) (kvorum_writes_served{keys="all"}) == 0)
          unless on (job) (kvorum_serving == 1
          unless on (job, instance) kvorum_condition{kind="requests-refused"})
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: No node can serve reads or writes of some keys.
          remedy: Run kvorum status on each node. Restart stopped nodes, repair the network, or free space on full disks.
          docs: docs/operating/monitor.md#readiness
      - alert: KvorumSplitBrain
        expr: max by (job) (kvorum_condition{kind="split-brain"})
        labels: { severity: critical }
        annotations:
          summary: The cluster has split into two halves that accept different writes, and grant the same locks.
          remedy: Move all clients to one half, save the keys of the other half with kvorum export, and stop its nodes.
          docs: docs/operating/data-centers.md#if-both-sides-have-continued
      - alert: KvorumLeaderStalled
        expr: max by (job, name) (kvorum_condition{kind="stalled-leader"})
        labels: { severity: warning }
        annotations:
          summary: A leader on {{ $labels.name }} makes no progress.
          remedy: Look for "leader stepped down" in the log of the node, and check its disk.
          docs: docs/operating/troubleshoot.md#a-leader-makes-no-progress
      - alert: KvorumDataCenterAway
        expr: max by (job, name) (kvorum_condition{kind="data-center-away"})
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The data center {{ $labels.name }} is down or cut off.
          remedy: Run kvorum status in each data center, which says what has stopped and what to do.
          docs: docs/operating/monitor.md#data-centers
      - alert: KvorumDataCenterLags
        expr: max by (job, name) (kvorum_condition{kind="data-center-lag"})
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: The data center {{ $labels.name }} stays more than 15 s behind the others.
          remedy: Start its stopped nodes, give the link more bandwidth, or write less.
          docs: docs/operating/monitor.md#data-centers
      - alert: KvorumNodeInMinority
        expr: max by (job, name) (kvorum_condition{kind="minority"})
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.name }} reaches no majority of the nodes, and may be cut off."
          remedy: Run kvorum status on another node before you change anything.
          docs: docs/operating/troubleshoot.md#a-network-partition
      - alert: KvorumNodeUnreachable
        expr: max by (job, name) (kvorum_condition{kind="unreachable"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.name }} may be running, but a node cannot talk to it."
          remedy: Run kvorum status on each node, which names the cause and the fix.
          docs: docs/operating/troubleshoot.md#nodes-cannot-talk-to-each-other
      - alert: KvorumNodeDown
        expr: max by (job, name, kind) (kvorum_condition{kind=~"down|missing-process"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.name }} is down, stopped or cut off, and the majority stores hints for it."
          remedy: Find the cause with kvorum status. If the node is not running, restart or replace it.
          docs: docs/operating/scale.md#replacing-a-dead-node
      - alert: KvorumLinkBroken
        expr: max by (job, name) (kvorum_condition{kind="broken-link"})
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.name }} is running, but cannot exchange data with other nodes."
          remedy: Check the MTU of the network, and the firewalls between the nodes.
          docs: docs/operating/troubleshoot.md#conditions
      - alert: KvorumStorageFailed
        expr: >-
          max by (job, name, kind)
          (kvorum_condition{kind=~"disk-read-only|disk-failing|disk-frozen|no-descriptors"})
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.name }} cannot store writes: {{ $labels.kind }}."
          remedy: Keep the other nodes running. Read the log of the node, and check its disk.
          docs: docs/operating/troubleshoot.md#conditions
      - alert: KvorumDiskFull
        expr: max by (job, name) (kvorum_condition{kind="disk-full"})
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.name }} rejects writes because its disk is full."
          remedy: Delete keys or other files, make the disk larger, or add a node.
          docs: docs/operating/troubleshoot.md#a-full-disk
      - alert: KvorumDiskNearlyFull
        expr: max by (job, name) (kvorum_condition{kind="disk-low"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.name }} is low on disk space and will soon reject writes."
          remedy: Make the disk larger, or add a node.
          docs: docs/operating/troubleshoot.md#a-full-disk
      - alert: KvorumMovePaused
        expr: max by (job, name) (kvorum_condition{kind="move-paused"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.name }} has paused copying slots, because its disk has no room."
          remedy: Make the disk larger, delete keys or other files, or cancel the move.
          docs: docs/operating/troubleshoot.md#a-full-disk
      - alert: KvorumDataDamaged
        expr: max by (job, name, kind) (kvorum_condition{kind=~"damage|repaired-damage"})
        labels: { severity: warning }
        annotations:
          summary: The disk of {{ $labels.name }} returned corrupt data; replicas repair it.
          remedy: Replace the disk if it happens again.
          docs: docs/operating/troubleshoot.md#a-lost-disk
      - alert: KvorumCopiesMissing
        expr: max by (job, name, kind) (kvorum_condition{kind=~"rebuilding|copies-given-up"})
        for: 2h
        labels: { severity: warning }
        annotations:
          summary: "Copies of {{ $labels.name }} are still missing: {{ $labels.kind }}."
          remedy: Start the nodes that are down, and replace the nodes that have left.
          docs: docs/operating/troubleshoot.md#a-lost-disk
      - alert: KvorumTooFewHosts
        expr: max by (job, name) (kvorum_condition{kind="copies"})
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: The keys of {{ $labels.name }} have fewer replicas than configured.
          remedy: Add nodes, each on its own host.
          docs: docs/operating/troubleshoot.md#keys-have-too-few-replicas
      - alert: KvorumClientsRefused
        expr: max by (job, name) (kvorum_condition{kind="client-limit"})
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.name }} refuses clients, because it has too many."
          remedy: Close idle connections, add nodes, or raise the limit of open files.
          docs: docs/operating/troubleshoot.md#conditions
      - alert: KvorumIndexFull
        expr: max by (job, name) (kvorum_condition{kind="index-full"})
        labels: { severity: critical }
        annotations:
          summary: A search index does not fit into {{ $labels.name }}, so its queries fail there.
          remedy: Raise --memory, index fewer keys or fields, or drop an index. kvorum status names it.
          docs: docs/guides/search.md#running-it
      - alert: KvorumIndexLags
        expr: max by (job, name) (kvorum_condition{kind="index-lag"})
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.name }} refuses queries, because writes outrun a search index."
          remedy: Write to the indexed keys more slowly, index fewer fields, or give the node more CPU.
          docs: docs/guides/search.md#running-it
      - alert: KvorumMaxmemoryReached
        expr: max by (job, name) (kvorum_condition{kind="maxmemory"})
        labels: { severity: critical }
        annotations:
          summary: The keys of {{ $labels.name }} have reached maxmemory, so writes that add data fail.
          remedy: Delete keys, raise maxmemory, or choose another maxmemory-policy.
          docs: docs/guides/cache.md#policies
      - alert: KvorumLimitNear
        expr: >-
          max by (job, name, kind)
          (kvorum_condition{kind=~"command-limit|index-nearly-full|result-limit|script-limit|subscription-limit|transaction-limit"})
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.name }} has the condition {{ $labels.kind }}."
          remedy: Run kvorum status, which says what to do.
          docs: docs/operating/troubleshoot.md#conditions
      - alert: KvorumCertificateEnds
        expr: max by (job, name) (kvorum_condition{kind="certificate"})
        labels: { severity: warning }
        annotations:
          summary: The certificate of {{ $labels.name }} has expired, or expires soon.
          remedy: Replace the certificate file. The node reloads it without a restart.
          docs: docs/operating/tls.md#renewing
      - alert: KvorumClockWrong
        expr: max by (job, name) (kvorum_condition{kind="clock"})
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: The clock of {{ $labels.name }} is wrong.
          remedy: Correct the clock, and synchronize it with NTP.
          docs: docs/operating/troubleshoot.md#a-clock-is-wrong
      - alert: KvorumSettingsDiffer
        expr: max by (job, name) (kvorum_condition{kind="keyspace"})
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The nodes define the keyspace {{ $labels.name }} differently.
          remedy: Run kvorum keyspace alter on a node with the right definition.
          docs: docs/operating/troubleshoot.md#a-keyspace-differs-between-nodes
      - alert: KvorumForeignNode
        expr: max by (job, name, kind) (kvorum_condition{kind=~"other-cluster|copied-disk|lost-node"})
        labels: { severity: warning }
        annotations:
          summary: "A node that does not belong to the cluster contacts it: {{ $labels.kind }}, {{ $labels.name }}."
          remedy: Run kvorum status, which names the node and the fix.
          docs: docs/operating/troubleshoot.md#conditions
      - alert: KvorumNeedsAttention
        expr: >-
          max by (job, name, kind)
          (kvorum_condition{kind=~"overloaded|security|set-aside|starting|unfinished-restore|unreported"})
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.name }} has the condition {{ $labels.kind }}."
          remedy: Run kvorum status on that node, which says what to do.
          docs: docs/operating/troubleshoot.md#conditions
      - alert: KvorumNodeSilent
        expr: up{job="kvorum"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not respond to scrapes."
          remedy: Run kvorum status on another node. If the node is down there too, restart or replace it.
          docs: docs/operating/scale.md#replacing-a-dead-node
      # A healthy node that is not ready waits for its data center to be added.
      - alert: KvorumNodeNotServing
        expr: kvorum_serving == 0 unless on (job, instance) kvorum_healthy == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is not serving requests."
          remedy: Its /readyz endpoint reports the reason.
          docs: docs/operating/monitor.md#readiness
      # A stall may begin and end between two scrapes.
      - alert: KvorumLeaderSteppedDown
        expr: increase(kvorum_leader_stalls_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: A leader on {{ $labels.instance }} has stepped down, because it made no progress.
          remedy: Look for "leader stepped down" in the log of the node, and check its disk.
          docs: docs/operating/troubleshoot.md#a-leader-makes-no-progress
      - alert: KvorumDataUnchecked
        expr: time() - (kvorum_scrub_checked_timestamp_seconds > 0) > 14 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has not completed a scrub for two weeks."
          remedy: Use a faster disk, or raise both scrub-period and this rule's threshold.
          docs: docs/reference/configuration.md#settings-of-a-node
      - alert: KvorumDeletesNotPurged
        expr: kvorum_reaping_waits > 0 unless on (job, instance) kvorum_in_minority == 1
        for: 2d
        labels: { severity: warning }
        annotations:
          summary: Tombstones are not purged because {{ $labels.node }} is down or not upgraded.
          remedy: Start or upgrade that node, or declare it lost.
          docs: docs/operating/scale.md#replacing-a-dead-node
      - alert: KvorumOverloaded
        expr: sum by (job, instance) (rate(kvorum_requests_refused_total[5m])) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} rejects {{ $value | humanize }} requests per second."
          remedy: Add nodes, and spread the clients over all nodes.
          docs: docs/operating/monitor.md#capacity
      - alert: KvorumBusy
        expr: max by (job, member) (avg_over_time(kvorum_member_busy_ratio[10m])) > 0.7
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.member }} is more than 70 % busy."
          remedy: Add nodes, and spread the clients over all nodes.
          docs: docs/operating/monitor.md#capacity
      - alert: KvorumWritesSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le)
          (rate(kvorum_write_duration_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The p99 write latency is {{ $value | humanizeDuration }}.
          remedy: Look for a slow disk, a slow network, or a busy node.
          docs: docs/operating/monitor.md#capacity
      # The part after `or` is for nodes of release 0.2.0, which report no locations.
      - alert: KvorumRestorePointOld
        expr: >-
          time() - max by (job, location) (kvorum_backup_location_timestamp_seconds)
          > 2 * max by (job, location) (kvorum_backup_location_interval_seconds > 0) + 600
          or on (job) time() - max by (job) (kvorum_restore_point_timestamp_seconds > 0)
          > 2 * max by (job) (kvorum_restore_point_interval_seconds) + 600
        labels: { severity: warning }
        annotations:
          summary: >-
            The last restore point{{ with $labels.location }} in {{ . }}{{ end }}
            is {{ $value | humanizeDuration }} old.
          remedy: Check that kvorum backup --every is running, and read its warnings.
          docs: docs/operating/backup.md#restore-points
      # The consumer of a backup always lags until the next backup.
      - alert: KvorumConsumerLags
        expr: >-
          min by (job, consumer) (kvorum_consumer_lag_seconds{consumer!~"backup-[0-9a-f]{8}"})
          > max by (job, consumer) (kvorum_consumer_retention_seconds) / 2
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: The consumer {{ $labels.consumer }} is {{ $value | humanizeDuration }} behind.
          remedy: Check its program before its cursor expires, or run kvorum consumer remove.
          docs: docs/guides/change-feed.md#listing-and-removing-consumers
      - alert: KvorumLoginsFail
        expr: sum by (job, instance) (increase(kvorum_logins_failed_total[10m])) > 50
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refused {{ $value | humanize }} logins in ten minutes."
          remedy: Find the client in the node's log or with ACL LOG. It may have an old password.
          docs: docs/operating/access.md#auditing
