# Scenarios for "promtool test rules". A series that just stops is how a pushing node dies.
rule_files: [../../../../docs/monitoring/alerts.yml]
tests:
  - name: a pod returns with another address
    interval: 1m
    input_series:
      - { series: 'up{job="balsa",instance="old"}', values: "1x9 stale" }
      - { series: 'balsa_node_info{job="balsa",instance="old",node="n1"}', values: "1x9 stale" }
      - { series: 'up{job="balsa",instance="new"}', values: "_x10 1x30" }
      - { series: 'balsa_node_info{job="balsa",instance="new",node="n1"}', values: "_x10 1x30" }
    promql_expr_test:
      - eval_time: 30m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples: []

  - name: one of two pushing nodes dies
    interval: 1m
    input_series:
      - { series: 'balsa_node_info{job="balsa",instance="n1",node="n1"}', values: "1x9" }
      - { series: 'balsa_node_info{job="balsa",instance="n2",node="n2"}', values: "1x40" }
    promql_expr_test:
      - eval_time: 9m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 30m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="BalsaNodeSilent",severity="warning"}', value: 1 }

  - name: all pushing nodes die, while another cluster has a node of the same name
    interval: 1m
    input_series:
      - { series: 'balsa_node_info{job="balsa",instance="n1",node="n1"}', values: "1x9" }
      - { series: 'balsa_node_info{job="balsa",instance="n2",node="n2"}', values: "1x9" }
      - { series: 'balsa_node_info{job="balsa-other",instance="n1",node="n1"}', values: "1x200" }
    promql_expr_test:
      - eval_time: 30m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="BalsaNodeSilent",severity="warning"}', value: 2 }
          - { labels: '{alertname="BalsaClusterSilent",severity="critical"}', value: 1 }
      - eval_time: 3h
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="BalsaClusterSilent",severity="critical"}', value: 1 }

  - name: all pods are gone
    interval: 1m
    input_series:
      - { series: 'up{job="balsa",instance="a"}', values: "1x9 stale" }
      - { series: 'balsa_node_info{job="balsa",instance="a",node="n1"}', values: "1x9 stale" }
    promql_expr_test:
      - eval_time: 30m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="BalsaNodeSilent",severity="warning"}', value: 1 }
          - { labels: '{alertname="BalsaClusterSilent",severity="critical"}', value: 1 }

  - name: all scraped nodes are down
    interval: 1m
    input_series:
      - { series: 'up{job="balsa",instance="a"}', values: "1x9 0x30" }
      - { series: 'balsa_node_info{job="balsa",instance="a",node="n1"}', values: "1x9 stale" }
    promql_expr_test:
      - eval_time: 30m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="BalsaNodeDown",severity="warning"}', value: 1 }
          - { labels: '{alertname="BalsaNoLeader",severity="critical"}', value: 1 }

  - name: one member falls further behind during its catch-up, and another one gains
    interval: 1m
    input_series:
      - {
          series: 'balsa_member_snapshot_remaining_bytes{job="balsa",instance="n1",member="n2"}',
          values: "9000-100x40",
        }
      - { series: 'balsa_member_lag_entries{job="balsa",instance="n1",member="n2"}', values: "100+10x40" }
      - { series: 'balsa_member_snapshot_remaining_bytes{job="balsa",instance="n1",member="n3"}', values: "0x40" }
      - { series: 'balsa_member_lag_entries{job="balsa",instance="n1",member="n3"}', values: "900-10x40" }
    promql_expr_test:
      - eval_time: 30m
        expr: count by (alertname, member) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="BalsaCatchUpFailing",member="n2"}', value: 1 }

  - name: work is overdue on the leader of one cluster, and only on a follower of another
    interval: 1m
    input_series:
      - { series: 'balsa_is_leader{job="balsa",instance="n1"}', values: "1x20" }
      - { series: 'balsa_expiry_overdue_seconds{job="balsa",instance="n1"}', values: "10x20" }
      - { series: 'balsa_jobs_overdue_seconds{job="balsa",instance="n1"}', values: "100x20" }
      - { series: 'balsa_is_leader{job="balsa-other",instance="n2"}', values: "0x20" }
      - { series: 'balsa_expiry_overdue_seconds{job="balsa-other",instance="n2"}', values: "10x20" }
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="BalsaExpiryOverdue",job="balsa"}', value: 1 }
          - { labels: '{alertname="BalsaJobsOverdue",job="balsa"}', value: 1 }

  - name: one group is ready but degraded, and another has a leader but serves nothing
    interval: 1m
    input_series:
      - { series: 'balsa_has_leader{job="balsa",instance="n1"}', values: "1x20" }
      - { series: 'balsa_ready{job="balsa",instance="n1"}', values: "1x20" }
      - { series: 'balsa_shard_move_blocked{job="balsa",instance="n1"}', values: "1x20" }
      - { series: 'balsa_store_size_bytes{job="balsa",instance="n1"}', values: "110x20" }
      - { series: 'balsa_store_quota_bytes{job="balsa",instance="n1"}', values: "100x20" }
      - { series: 'balsa_has_leader{job="balsa-other",instance="n2"}', values: "1x20" }
      - { series: 'balsa_ready{job="balsa-other",instance="n2"}', values: "0x20" }
      - { series: 'balsa_shard_move_blocked{job="balsa-other",instance="n2"}', values: "0x20" }
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname, job) (ALERTS{alertstate="firing",severity="critical"})
        exp_samples:
          - { labels: '{alertname="BalsaShardMoveBlocked",job="balsa"}', value: 1 }
          - { labels: '{alertname="BalsaStoreAboveQuota",job="balsa"}', value: 1 }
          - { labels: '{alertname="BalsaNoNodeReady",job="balsa-other"}', value: 1 }

  - name: a replicate() state is near one of its limits
    interval: 1m
    input_series:
      - { series: 'balsa_state_usage_ratio{job="balsa",instance="n1",limit="entries"}', values: "0.85x20" }
      - { series: 'balsa_state_usage_ratio{job="balsa",instance="n1",limit="quota"}', values: "0.75x20" }
    promql_expr_test:
      - eval_time: 10m
        expr: count by (limit) (ALERTS{alertstate="firing",alertname="BalsaStateNearlyFull"})
        exp_samples:
          - { labels: '{limit="entries"}', value: 1 }

  - name: a non-voter lags and its disk hangs, which does not threaten the majority
    interval: 1m
    input_series:
      - {
          series: 'balsa_member_lag_entries{job="balsa",instance="n1",member="r1",kind="non_voter"}',
          values: "20000x20",
        }
      - { series: 'balsa_member_lag_entries{job="balsa",instance="n1",member="n2"}', values: "20000x20" }
      - { series: 'balsa_is_non_voter{job="balsa",instance="r1"}', values: "1x20" }
      - { series: 'balsa_log_write_age_seconds{job="balsa",instance="r1"}', values: "60x20" }
      - { series: 'balsa_is_non_voter{job="balsa",instance="n2"}', values: "0x20" }
      - { series: 'balsa_log_write_age_seconds{job="balsa",instance="n2"}', values: "60x20" }
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname, instance, member) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="BalsaNonVoterLags",instance="n1",member="r1"}', value: 1 }
          - { labels: '{alertname="BalsaMemberLags",instance="n1",member="n2"}', value: 1 }
          - { labels: '{alertname="BalsaDiskHangs",instance="n2"}', value: 1 }

  - name: only a non-voter is ready
    interval: 1m
    input_series:
      - { series: 'balsa_has_leader{job="balsa",instance="n1"}', values: "1x20" }
      - { series: 'balsa_ready{job="balsa",instance="n1"}', values: "0x20" }
      - { series: 'balsa_ready{job="balsa",instance="r1"}', values: "1x20" }
      - { series: 'balsa_is_non_voter{job="balsa",instance="r1"}', values: "1x20" }
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname) (ALERTS{alertstate="firing",severity="critical"})
        exp_samples:
          - { labels: '{alertname="BalsaNoNodeReady"}', value: 1 }
