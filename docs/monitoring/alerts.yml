# Alerts for Balsa clusters. The nodes of each are scraped by a job whose name begins with "balsa"; see docs/monitoring.md.
groups:
  - name: balsa
    rules:
      - alert: BalsaNodeDown
        expr: up{job=~"balsa.*"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: The cluster stays available while a majority is up. Restart the node; it catches up automatically.

      # Nodes that push their metrics, by OpenTelemetry, have no "up": their metrics just stop.
      # A node is identified by its name, because a pod may return under another "instance".
      # This alert ends after an hour, and the next after a day, because a dead node looks like a retired one.
      - alert: BalsaNodeSilent
        expr: >-
          last_over_time(balsa_node_info{job=~"balsa.*"}[1h]) unless on (job, node) balsa_node_info
          unless on (job, instance) up
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} sends no metrics"
          description: The cluster stays available while a majority is up. Restart the node; it catches up automatically.

      # Without any series, BalsaNoLeader cannot fire: all pushing nodes are dead, or all pods are gone.
      - alert: BalsaClusterSilent
        expr: >-
          max by (job) (last_over_time(balsa_node_info{job=~"balsa.*"}[1d])) unless on (job) balsa_node_info
          unless on (job) up
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No node of {{ $labels.job }} sends metrics"
          description: All nodes are down, or their metrics do not arrive. See "balsa status".

      - alert: BalsaNoLeader
        expr: max by (job) (balsa_has_leader) == 0 or max by (job) (up{job=~"balsa.*"}) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has no leader: nothing can be written"
          description: A majority of the members must run and reach each other. See "balsa status".

      - alert: BalsaTwoClusters
        expr: count by (job) (count by (job, cluster_id) (balsa_node_info{cluster_id!=""})) > 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The nodes of {{ $labels.job }} are in {{ $value }} clusters"
          description: Clients may read the state of either. See "balsa status"; docs/recovery.md says what to do after a recovery.

      - alert: BalsaNodeNotReady
        expr: balsa_ready == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          description: "/readyz reports the reason."

      - alert: BalsaNoNodeReady
        expr: max by (job) (balsa_ready unless balsa_is_non_voter == 1) == 0 and max by (job) (balsa_has_leader) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has a leader, but no voter is ready"
          description: "/readyz reports the reason. A shard group needs the controller after each election."

      - alert: BalsaLeaderChangesOften
        expr: increase(balsa_leader_changes_total[15m]) > 5
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} sees frequent leader changes"
          description: Heartbeats arrive too late. Check the network between the members, and their CPU load.

      - alert: BalsaMemberLags
        expr: balsa_member_lag_entries{kind!="non_voter"} > 10000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.member }} lacks {{ $value }} entries"
          description: Until it has caught up, one more failure may stop the cluster.

      - alert: BalsaNonVoterLags
        expr: balsa_member_lag_entries{kind="non_voter"} > 10000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The non-voter {{ $labels.member }} lacks {{ $value }} entries"
          description: Writes are not affected. Start it, or remove it with "balsa member remove".

      - alert: BalsaCatchUpFailing
        expr: >-
          balsa_member_snapshot_remaining_bytes >= 0
          and balsa_member_lag_entries >= balsa_member_lag_entries offset 5m
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.member }} does not catch up"
          description: Its link or its disk is slower than the writes. See the leader's log; reduce the writes, or move the member.

      - alert: BalsaSnapshotsResent
        expr: increase(balsa_snapshot_transfers_total[1h]) > 5
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} keeps sending snapshots"
          description: A member falls behind again and again, or its transfers restart. See the catch-up events in this node's log.

      - alert: BalsaDiskHangs
        expr: balsa_log_write_age_seconds > 5 unless balsa_is_non_voter == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} hangs"
          description: The node acknowledges nothing, so one more failure may stop the cluster. Do not restart another node.

      - alert: BalsaSlowDisk
        expr: histogram_quantile(0.99, rate(balsa_log_write_duration_seconds_bucket[5m])) > 0.25
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The p99 log write latency is {{ $value }} s on {{ $labels.instance }}"
          description: Every command waits for the disks of a majority. Give the data directory a dedicated disk.

      - alert: BalsaSlowCommands
        expr: histogram_quantile(0.99, sum by (job, le) (rate(balsa_command_duration_seconds_bucket[5m]))) > 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The p99 command latency is {{ $value }} s in {{ $labels.job }}"
          description: Disks, network or processors of a majority are too slow for the load.

      - alert: BalsaDiskFull
        expr: balsa_disk_full == 1
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} is full"
          description: The node rejects writes until space is freed, and then resumes automatically.

      - alert: BalsaDiskNearlyFull
        expr: balsa_disk_free_bytes / balsa_disk_size_bytes < 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full"
          description: A snapshot needs free space for the whole state before an older one is deleted.

      - alert: BalsaStoreNearlyFull
        expr: balsa_store_size_bytes / balsa_store_quota_bytes > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The store of {{ $labels.job }} is nearly full"
          description: When it is full, keys can only be read and deleted.

      - alert: BalsaStateNearlyFull
        expr: max by (job, limit) (balsa_state_usage_ratio) >= 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The replicate() state of {{ $labels.job }} is near its limit ({{ $labels.limit }})"
          description: At the limit, it refuses growth or risks elections. Delete data, or see docs/monitoring.md.

      - alert: BalsaStoreAboveQuota
        expr: max by (job) (balsa_store_size_bytes / balsa_store_quota_bytes) > 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The store of {{ $labels.job }} is above its quota"
          description: It refuses writes that add data. Delete keys, or raise the quota.

      - alert: BalsaExpiryOverdue
        expr: max by (job) (balsa_expiry_overdue_seconds and balsa_is_leader == 1) > 5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Expiry is {{ $value }} s behind in {{ $labels.job }}"
          description: Keys, leases or locks expire faster than the leader removes them.

      - alert: BalsaJobsOverdue
        expr: max by (job) (balsa_jobs_overdue_seconds and balsa_is_leader == 1) > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A timer or effect of {{ $labels.job }} is {{ $value }} s overdue"
          description: Jobs become due faster than they finish, or the leader's program lacks them. See the leader's log.

      - alert: BalsaJobsFailed
        expr: max by (job) (balsa_jobs{kind="failed"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} jobs of {{ $labels.job }} have failed"
          description: They are not retried automatically. The leader's log has their errors.

      - alert: BalsaShardMoveBlocked
        expr: max by (job) (balsa_shard_move_blocked) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} cannot receive its shards"
          description: Their former owner is down, or they do not fit in memory. See "balsa shards status".

      - alert: BalsaShardsStuck
        expr: max by (job) (balsa_shards{state="arriving"}) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} is still waiting for {{ $value }} shards"
          description: "`balsa shards status` says what the move is waiting for."

      - alert: BalsaMemorySmall
        expr: balsa_store_quota_bytes > 1.05 * balsa_store_memory_bytes
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has less memory than the store may need"
          description: The node would run out of memory before the store is full. Give all members the same heap.

      - alert: BalsaHeapNearlyFull
        expr: process_heap_bytes / balsa_heap_limit_bytes > 0.85
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The heap of {{ $labels.instance }} is nearly full"
          description: The process crashes when the heap is full. Restart it with a larger heap, --v8-flags=--max-old-space-size=MEBIBYTES.

      - alert: BalsaConnectionsFull
        expr: increase(balsa_connections_displaced_total[5m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has reached its connection limit"
          description: Idle clients are disconnected to admit new ones. A program may be leaking connections.

      - alert: BalsaCertificateExpires
        expr: balsa_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: { severity: critical }
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: After that nobody can connect to the node. Replace its files; it reads them without a restart.

      - alert: BalsaBackupOld
        expr: time() - balsa_backup_timestamp_seconds > 2 * balsa_backup_interval_seconds
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has no new backup"
          description: The node's log shows why the backup failed. The node retries automatically and keeps the old backups.

      - alert: BalsaClockWrong
        expr: abs(balsa_clock_offset_seconds) > 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.instance }} is {{ $value }} s off"
          description: Leases and locks follow the other members' time. Synchronize the clock.
