# For `promtool test rules`: what makes each alert of cluster/monitoring/alerts.yml fire.
rule_files: [../../cluster/monitoring/alerts.yml]
evaluation_interval: 10s
tests:
  - interval: 10s
    input_series:
      - {series: 'annal_has_leader{job="good", instance="a"}', values: "1x400"}
      - {series: 'annal_has_leader{job="good", instance="b"}', values: "0x400"}
      - {series: 'annal_has_leader{job="bad", instance="a"}', values: "1x10 0x400"}
      - {series: 'annal_has_leader{job="bad", instance="b"}', values: "0x400"}
      - {series: 'up{job="gone", instance="a"}', values: "1x10 0x400"}
      - {series: 'up{job="gone", instance="b"}', values: "1x20 0x400"}
      - {series: 'annal_build_info{job="gone", instance="a", version="1"}', values: "1x10"}
      - {series: 'annal_build_info{job="gone", instance="b", version="1"}', values: "1x20"}
      - {series: 'up{job="something else", instance="c"}', values: "0x400"}
      - {series: 'annal_peer_last_contact_seconds{job="bad", instance="a", peer="2"}', values: "0x5 1+10x400"}
      - {series: 'annal_peer_last_contact_seconds{job="bad", instance="a", peer="3"}', values: "0.05x400"}
      - {series: 'annal_tag_misses_total{job="good", instance="a"}', values: "0x400"}
      - {series: 'annal_tag_misses_total{job="bad", instance="a"}', values: "0x300 1x100"}
      - {series: 'annal_stalled{instance="a"}', values: "0x400"}
      - {series: 'annal_stalled{instance="b"}', values: "0x5 1x400"}
      - {series: 'annal_store_corrupt{instance="a"}', values: "0x400"}
      - {series: 'annal_store_corrupt{instance="b"}', values: "0x5 1x400"}
      - {series: 'annal_diverged_members{job="good", instance="a"}', values: "0x400"}
      - {series: 'annal_diverged_members{job="bad", instance="a"}', values: "0x5 1x400"}
      - {series: 'annal_diverged_members{job="bad", instance="b"}', values: "0x400"}
      - {series: 'annal_disk_free_bytes{instance="a"}', values: "16x400"}
      - {series: 'annal_disk_size_bytes{instance="a"}', values: "100x400"}
      - {series: 'annal_disk_free_bytes{instance="b"}', values: "14x400"}
      - {series: 'annal_disk_size_bytes{instance="b"}', values: "100x400"}
      - {series: 'annal_disk_sync_duration_seconds_bucket{instance="a", le="0.1"}', values: "0+100x400"}
      - {series: 'annal_disk_sync_duration_seconds_bucket{instance="a", le="0.25"}', values: "0+100x400"}
      - {series: 'annal_disk_sync_duration_seconds_bucket{instance="a", le="+Inf"}', values: "0+100x400"}
      - {series: 'annal_disk_sync_duration_seconds_bucket{instance="b", le="0.1"}', values: "0+90x400"}
      - {series: 'annal_disk_sync_duration_seconds_bucket{instance="b", le="0.25"}', values: "0+100x400"}
      - {series: 'annal_disk_sync_duration_seconds_bucket{instance="b", le="+Inf"}', values: "0+100x400"}
      - {series: 'annal_memory_used_bytes{instance="a"}', values: "79x400"}
      - {series: 'annal_memory_limit_bytes{instance="a"}', values: "100x400"}
      - {series: 'annal_memory_used_bytes{instance="b"}', values: "10x5 81x400"}
      - {series: 'annal_memory_limit_bytes{instance="b"}', values: "100x400"}
      - {series: 'annal_connections_refused_total{instance="a"}', values: "7x400"}
      - {series: 'annal_connections_refused_total{instance="b"}', values: "0+1x400"}
      - {series: 'annal_append_overloads_total{instance="a"}', values: "7x400"}
      - {series: 'annal_append_overloads_total{instance="b"}', values: "0+1x400"}
      - {series: 'annal_consumer_lag_seconds{job="good", consumer="mailer"}', values: "299x400"}
      - {series: 'annal_consumer_lag_seconds{job="bad", consumer="mailer"}', values: "600x400"}
      - {series: 'annal_consumer_lag_seconds{job="good", consumer="moved-in:shop.public.events"}', values: "600x400"}
      - {series: 'annal_group_lag_seconds{job="good", instance="a", group="billing"}', values: "299x400"}
      - {series: 'annal_group_lag_seconds{job="bad", instance="a", group="billing"}', values: "600x350 stale"}
      - {series: 'annal_group_lag_seconds{job="bad", instance="b", group="billing"}', values: "_x351 600x49"}
      - {series: 'annal_group_events{job="good", instance="a", group="billing", state="waiting"}', values: "50x400"}
      - {series: 'annal_group_events{job="good", instance="a", group="billing", state="parked"}', values: "0x340 1x10 0x50"}
      - {series: 'annal_group_events{job="bad", instance="a", group="billing", state="parked"}', values: "3x400"}
      - {series: 'annal_group_halted{job="good", instance="a", group="billing"}', values: "0x400"}
      - {series: 'annal_group_halted{job="bad", instance="a", group="billing"}', values: "0x300 1x100"}
      - {series: 'annal_timers_late_seconds{job="good", instance="a"}', values: "0x340 90x10 0x50"}
      - {series: 'annal_timers_late_seconds{job="bad", instance="a"}', values: "0x300 600x100"}
      - {series: 'annal_timers_unhandled{job="good", instance="a", category="Reminder"}', values: "0x340 1x10 0x50"}
      - {series: 'annal_timers_unhandled{job="bad", instance="a", category="Reminder"}', values: "1x400"}
      - {series: 'annal_errors_total{job="good", instance="a", method="append", code="INTERNAL"}', values: "3x400"}
      - {series: 'annal_errors_total{job="bad", instance="b", method="append", code="INTERNAL"}', values: "0x350 1x50"}
      - {series: 'annal_clock_seconds{instance="a"}', values: "0+10x400"}
      - {series: 'annal_clock_seconds{instance="b"}', values: "8+10x400"}
    alert_rule_test:
      - {alertname: AnnalNoLeader, eval_time: 100s, exp_alerts: []}
      - alertname: AnnalNoLeader
        eval_time: 3600s
        exp_alerts:
          - exp_labels: {severity: page, job: bad}
            exp_annotations: {summary: "bad: no node knows a leader, or none answers, so nothing can be appended"}
          - exp_labels: {severity: page, job: gone}
            exp_annotations: {summary: "gone: no node knows a leader, or none answers, so nothing can be appended"}
      - alertname: AnnalNodeAway
        eval_time: 120s
        exp_alerts:
          - exp_labels: {severity: page, job: bad, peer: "2"}
            exp_annotations: {summary: "bad: the leader has not heard of node 2 for 1m 1s"}
      - alertname: AnnalDiverged
        eval_time: 60s
        exp_alerts:
          - exp_labels: {severity: page, job: bad}
            exp_annotations: {summary: "bad: the event logs of two nodes differ; replace the node that has diverged"}
      - alertname: AnnalMemoryLow
        eval_time: 70s
        exp_alerts:
          - exp_labels: {severity: page, instance: b}
            exp_annotations: {summary: "b: the node uses 81% of its memory; the kernel kills it at the limit"}
      - alertname: AnnalDiskLow
        eval_time: 3600s
        exp_alerts:
          - exp_labels: {severity: page, instance: b}
            exp_annotations: {summary: "b: 14% of the disk is free; below disk-free-bytes appends are refused"}
      - alertname: AnnalSyncSlow
        eval_time: 3600s
        exp_alerts:
          - exp_labels: {severity: ticket, instance: b}
            exp_annotations: {summary: "b: one write of the log in a hundred takes more than 235ms"}
      - alertname: AnnalConnectionsRefused
        eval_time: 3600s
        exp_alerts:
          - exp_labels: {severity: ticket, instance: b}
            exp_annotations: {summary: "b: new connections are rejected; `annal stats --accounts` shows who holds the others"}
      - alertname: AnnalAppendsRefused
        eval_time: 3600s
        exp_alerts:
          - exp_labels: {severity: ticket, instance: b}
            exp_annotations: {summary: "b: appends are refused: a disk is full, or they come faster than disks and peers take them"}
      - alertname: AnnalTagsMissed
        eval_time: 3600s
        exp_alerts:
          - exp_labels: {severity: ticket, job: bad}
            exp_annotations: {summary: "bad: a kept tag rule has missed events, so conditions overlook them; the nodes' logs name them"}
      - alertname: AnnalConsumerBehind
        eval_time: 3600s
        exp_alerts:
          - exp_labels: {severity: ticket, job: bad, consumer: mailer}
            exp_annotations: {summary: "bad: mailer has not processed events that are 10m 0s old"}
      - alertname: AnnalGroupBehind
        eval_time: 3600s
        exp_alerts:
          - exp_labels: {severity: ticket, job: bad, group: billing}
            exp_annotations: {summary: "bad: the group billing has not processed events that are 10m 0s old"}
      - alertname: AnnalGroupParked
        eval_time: 3600s
        exp_alerts:
          - exp_labels: {severity: ticket, job: bad, group: billing}
            exp_annotations: {summary: "bad: the group billing has parked events (3); retry or skip them"}
      - alertname: AnnalGroupHalted
        eval_time: 3600s
        exp_alerts:
          - exp_labels: {severity: page, job: bad, group: billing}
            exp_annotations: {summary: "bad: the group billing has reached max_parked and delivers nothing; retry or skip its parked events"}
      - alertname: AnnalTimersLate
        eval_time: 3600s
        exp_alerts:
          - exp_labels: {severity: ticket, job: bad}
            exp_annotations: {summary: "bad: the leader has had due timers left to fire for 10m 0s"}
      - alertname: AnnalTimersUnhandled
        eval_time: 3600s
        exp_alerts:
          - exp_labels: {severity: ticket, job: bad, category: Reminder}
            exp_annotations: {summary: "bad: timers of the category Reminder have fired, but no group takes them; start their handler"}
      - alertname: AnnalNodeStalled
        eval_time: 3600s
        exp_alerts:
          - exp_labels: {severity: page, instance: b}
            exp_annotations: {summary: "b: the node is running but not making progress; its log has the reason"}
      - alertname: AnnalStoreCorrupt
        eval_time: 3600s
        exp_alerts:
          - exp_labels: {severity: page, instance: b}
            exp_annotations: {summary: "b: the database is corrupt; replace the node"}
      - alertname: AnnalInternalError
        eval_time: 3600s
        exp_alerts:
          - exp_labels: {severity: page, job: bad, instance: b}
            exp_annotations: {summary: "b: a defect or damage; the node's log says more"}
      - alertname: AnnalClockOff
        eval_time: 3600s
        exp_alerts:
          - exp_labels: {severity: ticket, instance: b}
            exp_annotations: {summary: "b: its clock is 8s off"}
