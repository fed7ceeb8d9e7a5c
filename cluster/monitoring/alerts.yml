# Alerts on what a cluster tells at /metrics, for `rule_files` of Prometheus. docs/operations/monitoring.md says what to
# do about each. All nodes of a cluster are targets of one job.
groups:
  - name: annal
    rules:
      - alert: AnnalNoLeader
        # Or none answers: then there are no figures, but Prometheus remembers whose nodes they were.
        expr: >-
          max by (job) (annal_has_leader) == 0
          or max by (job) (up and on (job, instance) last_over_time(annal_build_info[1d])) == 0
        for: 10s
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: no node knows a leader, or none answers, so nothing can be appended"
      - alert: AnnalNodeAway
        expr: max by (job, peer) (annal_peer_last_contact_seconds) > 5
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: the leader has not heard of node {{ $labels.peer }} for {{ $value | humanizeDuration }}"
      - alert: AnnalNodeStalled
        expr: annal_stalled > 0
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }}: the node is running but not making progress; its log has the reason"
      - alert: AnnalDiverged
        expr: max by (job) (annal_diverged_members) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: the event logs of two nodes differ; replace the node that has diverged"
      - alert: AnnalStoreCorrupt
        expr: annal_store_corrupt > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }}: the database is corrupt; replace the node"
      - alert: AnnalDiskLow
        expr: annal_disk_free_bytes / annal_disk_size_bytes < 0.15
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanizePercentage }} of the disk is free; below disk-free-bytes appends are refused"
      - alert: AnnalInodesLow
        expr: annal_disk_free_inodes / (annal_disk_inodes > 0) < 0.05
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanizePercentage }} of the inodes are free"
      - alert: AnnalMemoryLow
        expr: annal_memory_used_bytes / annal_memory_limit_bytes > 0.8
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }}: the node uses {{ $value | humanizePercentage }} of its memory; the kernel kills it at the limit"
      - alert: AnnalSyncSlow
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(annal_disk_sync_duration_seconds_bucket[5m]))) > 0.1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }}: one write of the log in a hundred takes more than {{ $value | humanizeDuration }}"
      - alert: AnnalAppendsRefused
        expr: rate(annal_append_overloads_total[5m]) > 0 or rate(annal_writes_expired_total[5m]) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }}: appends are refused: a disk is full, or they come faster than disks and peers take them"
      - alert: AnnalConnectionsRefused
        expr: rate(annal_connections_refused_total[5m]) > 0
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }}: new connections are rejected; `annal stats --accounts` shows who holds the others"
      - alert: AnnalTagsMissed
        # The second term covers misses between a node's start and its first scrape.
        expr: max by (job) (increase(annal_tag_misses_total[1h]) > 0 or (annal_tag_misses_total > 0 unless annal_tag_misses_total offset 1h)) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: a kept tag rule has missed events, so conditions overlook them; the nodes' logs name them"
      - alert: AnnalConsumerBehind
        # moved-in: counts rows of PostgreSQL, so the log says nothing of its lag.
        expr: max by (job, consumer) (annal_consumer_lag_seconds{consumer!~"moved-in:.*"}) > 300
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.consumer }} has not processed events that are {{ $value | humanizeDuration }} old"
      - alert: AnnalGroupBehind
        expr: max by (job, group) (annal_group_lag_seconds) > 300
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: the group {{ $labels.group }} has not processed events that are {{ $value | humanizeDuration }} old"
      - alert: AnnalGroupParked
        expr: max by (job, group) (annal_group_events{state="parked"}) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: the group {{ $labels.group }} has parked events ({{ $value }}); retry or skip them"
      - alert: AnnalGroupHalted
        expr: max by (job, group) (annal_group_halted) == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: the group {{ $labels.group }} has reached max_parked and delivers nothing; retry or skip its parked events"
      - alert: AnnalTimersLate
        expr: max by (job) (annal_timers_late_seconds) > 60
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: the leader has had due timers left to fire for {{ $value | humanizeDuration }}"
      - alert: AnnalTimersUnhandled
        expr: max by (job, category) (annal_timers_unhandled) == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: timers of the category {{ $labels.category }} have fired, but no group takes them; start their handler"
      # A continuous backup confirms even while the cluster is idle. This series outlives the node that received the last
      # confirmation, and ends only with the job.
      - record: job:annal_backup_follow_timestamp_seconds:max
        expr: >-
          max by (job, name) (annal_backup_follow_timestamp_seconds
          or last_over_time(job:annal_backup_follow_timestamp_seconds:max[1d]) and on (job) up)
      - alert: AnnalBackupBehind
        expr: time() - job:annal_backup_follow_timestamp_seconds:max > 300
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: the continuous backup {{ with $labels.name }}{{ . }} {{ end }}was last up to date {{ $value | humanizeDuration }} ago"
      - alert: AnnalBackupOld
        expr: time() - max by (job) (annal_backup_last_success_timestamp_seconds) > 26 * 3600
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: the last backup is {{ $value | humanizeDuration }} old"
      # Silent while the cluster is young, and where any of its nodes makes backups.
      - alert: AnnalBackupMissing
        expr: max by (job) (annal_events) > 0 unless on (job) annal_backup_last_success_timestamp_seconds
        for: 26h
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: there are events, and no node has ever made a backup"
      - alert: AnnalCertificateEnds
        expr: annal_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }}: a certificate ends in {{ $value | humanizeDuration }}"
      # A token that is made for less than two hours is meant to expire.
      - alert: AnnalTokenExpires
        expr: max by (job, token) (annal_token_expiry_timestamp_seconds) - time() < 14 * 86400
        for: 2h
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: the token {{ $labels.token }} expires in {{ $value | humanizeDuration }}"
      # The metric ends with the token. This fires for a day if the alert above lasted until the expiry.
      - alert: AnnalTokenExpired
        expr: >-
          (max by (job, token) (last_over_time(annal_token_expiry_timestamp_seconds[1d])) < time())
          - max by (job, token) (max_over_time(timestamp(ALERTS{alertname="AnnalTokenExpires", alertstate="firing"})[1d:1m])) < 600
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: the token {{ $labels.token }} has expired"
      # A node rests for up to a day between two scrubs.
      - alert: AnnalErasureUnscrubbed
        expr: annal_erasure_unscrubbed_seconds > 48 * 3600
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }}: erased data is still on the disk after {{ $value | humanizeDuration }}"
      - alert: AnnalMetricsIncomplete
        expr: >-
          annal_metrics_incomplete > 0
          or (1 - up and on (job, instance) last_over_time(annal_build_info[1d])) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }}: metrics are missing, so other alerts cannot fire"
      - alert: AnnalInternalError
        expr: sum by (job, instance) (increase(annal_errors_total{code="INTERNAL"}[10m])) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }}: a defect or damage; the node's log says more"
      - alert: AnnalClockDisputed
        expr: annal_clock_dispute_seconds > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }}: the voters' clocks differ by {{ $value | humanizeDuration }}, so new timers wait"
      - alert: AnnalClockOff
        expr: abs(annal_clock_seconds - timestamp(annal_clock_seconds)) > 5
        for: 30s
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }}: its clock is {{ $value | humanizeDuration }} off"
