# Scenarios for "promtool test rules". A series that just stops is how a pushing node dies.
rule_files: [../../../docs/monitoring/alerts.yml]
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
