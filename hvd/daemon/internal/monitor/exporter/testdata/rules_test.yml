# For promtool test rules. Each rule fires once for the pair, and not for what is well.
rule_files: [../../../../../../appliance/manual/duet-rules.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="duet",instance="a"}', values: 0x20}
      - {series: 'up{job="duet",instance="b"}', values: 1x20}
      - {series: 'up{job="node",instance="c"}', values: 0x20}
      - {series: 'duet_vm_state{job="duet",instance="a",vm="down",state="failed"}', values: 1x20}
      - {series: 'duet_vm_state{job="duet",instance="b",vm="down",state="failed"}', values: 1x20}
      - {series: 'duet_vm_protected{job="duet",instance="b",vm="down"}', values: 0x20}
      - {series: 'duet_vm_protection_wanted{job="duet",instance="b",vm="down"}', values: 1x20}
      - {series: 'duet_vm_state{job="duet",instance="b",vm="db",state="failed"}', values: 0x20}
      - {series: 'duet_vm_protected{job="duet",instance="b",vm="db"}', values: 1 0x19}
      - {series: 'duet_vm_protection_wanted{job="duet",instance="b",vm="db"}', values: 1x20}
      - {series: 'duet_vm_protected{job="duet",instance="b",vm="off"}', values: 0x20}
      - {series: 'duet_vm_protection_wanted{job="duet",instance="b",vm="off"}', values: 0x20}
      - {series: 'duet_vm_failovers_total{job="duet",instance="b",vm="db"}', values: 0 1x19}
      - {series: 'duet_vm_lag_seconds{job="duet",instance="b",vm="slow"}', values: 4x20}
      - {series: 'duet_vm_lag_seconds{job="duet",instance="b",vm="fast"}', values: 0.01x20}
      - {series: 'duet_component_state{job="duet",instance="a",kind="cable",state="failed"}', values: 1x20}
      - {series: 'duet_component_state{job="duet",instance="b",kind="cable",state="failed"}', values: 1x20}
      - {series: 'duet_component_state{job="duet",instance="b",kind="ups",host="a",state="warning"}', values: 1x20}
      - {series: 'duet_component_state{job="duet",instance="b",kind="ups",host="b",state="warning"}', values: 0x20}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DuetFailover",alertstate="firing",job="duet",severity="warning",vm="db"}'}
      - expr: count by (alertname, vm, instance, kind, host) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {value: 1, labels: '{alertname="DuetHostUnreachable",instance="a"}'}
          - {value: 1, labels: '{alertname="DuetVMFailed",vm="down"}'}
          - {value: 1, labels: '{alertname="DuetVMUnprotected",vm="db"}'}
          - {value: 1, labels: '{alertname="DuetSecondaryLags",vm="slow"}'}
          - {value: 1, labels: '{alertname="DuetComponentFailed",kind="cable"}'}
          - {value: 1, labels: '{alertname="DuetComponentWarning",kind="ups",host="a"}'}
    alert_rule_test:
      - alertname: DuetComponentWarning
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: duet, kind: ups, host: a, severity: warning}
            exp_annotations: {summary: "Needs attention: ups (a). duet status has the fix."}
