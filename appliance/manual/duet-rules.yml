# Alert rules for Prometheus: see metrics.md. Both hosts report on the whole pair, so the rules
# aggregate by job to alert once.
groups:
  - name: duet
    rules:
      - alert: DuetHostUnreachable
        expr: up{job=~"duet.*"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Host {{ $labels.instance }} can't be scraped. Check its power and network."
      - alert: DuetVMFailed
        expr: max by (job, vm) (duet_vm_state{state="failed"}) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "VM {{ $labels.vm }} is down or stalled. duet status says why."
      - alert: DuetVMUnprotected
        expr: >-
          max by (job, vm) (duet_vm_protected) == 0
          and max by (job, vm) (duet_vm_protection_wanted) == 1
          unless max by (job, vm) (duet_vm_state{state="failed"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "VM {{ $labels.vm }} has no secondary. duet status says why."
      - alert: DuetFailover
        expr: sum by (job, vm) (increase(duet_vm_failovers_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "VM {{ $labels.vm }} has failed over. duet events says why."
      - alert: DuetVMRestarted
        expr: sum by (job, vm) (increase(duet_vm_restarts_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "VM {{ $labels.vm }} restarted from its disks after its host died. Check its services."
      - alert: DuetSecondaryLags
        expr: max by (job, vm) (duet_vm_lag_seconds) > 2
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The secondary of VM {{ $labels.vm }} lags by seconds. See duet vm cost."
      - alert: DuetComponentFailed
        expr: max by (job, kind, host, name) (duet_component_state{state="failed"}) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Failed: {{ $labels.kind }}{{ with $labels.host }} ({{ . }}){{ end }}. duet status has the fix."
      - alert: DuetComponentWarning
        expr: max by (job, kind, host, name) (duet_component_state{state="warning"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Needs attention: {{ $labels.kind }}{{ with $labels.host }} ({{ . }}){{ end }}. duet status has the fix."
