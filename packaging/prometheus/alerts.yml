# Alert rules for Flotilla. Add this file to `rule_files` in prometheus.yml, and scrape each fleet under its own job.
#
# Every node reports the problems of the whole fleet, so the rules aggregate by job. They name the labels to keep, so that
# a label such as `pod` neither splits nor duplicates an alert.
groups:
  - name: flotilla
    rules:
      # A node that is cut off sees no quorum although the others work, so half of the scraped nodes must agree.
      - alert: FlotillaNoQuorum
        expr: avg by (job) (flotilla_problems{code="no_quorum"} > bool 0) >= 0.5
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: A group has lost its majority.
          runbook: docs/operations/runbooks.md#a-majority-is-unreachable

      - alert: FlotillaClusterStuck
        expr: max by (job, severity, subject) (flotilla_problem{code="cluster_stuck"})
        for: 2m
        annotations:
          summary: Cluster {{ $labels.subject }} is stuck.
          runbook: docs/operations/runbooks.md#a-cluster-is-stuck

      # Its peers report it, so this also fires if service discovery has dropped the node. A node that is cut off itself
      # does not count.
      - alert: FlotillaNodeUnreachable
        expr: |
          max by (job, severity, subject) (
            flotilla_problem{code="node_unreachable"}
            unless on (job, instance) flotilla_problem{code="no_quorum", subject="management"}
          )
        for: 3m
        annotations:
          summary: Node {{ $labels.subject }} is unreachable.
          runbook: docs/operations/runbooks.md#a-node-is-unreachable

      # These two assume that the job's name contains "flotilla". Without metrics, no other rule can fire.
      - alert: FlotillaScrapeFailing
        expr: up{job=~".*flotilla.*"} == 0
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: Prometheus cannot scrape {{ $labels.instance }}.
          runbook: docs/operations/runbooks.md#a-node-cannot-be-scraped

      - alert: FlotillaFleetDown
        expr: max by (job) (up{job=~".*flotilla.*"}) == 0 or absent(up{job=~".*flotilla.*"})
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Prometheus cannot scrape any node of the fleet.
          runbook: docs/operations/runbooks.md#a-node-cannot-be-scraped

      - alert: FlotillaNodeNotReady
        expr: max by (job, severity, subject) (flotilla_problem{code="node_not_ready"})
        for: 10m
        annotations:
          summary: Node {{ $labels.subject }} is not ready.
          runbook: docs/operations/runbooks.md#a-node-is-not-ready

      - alert: FlotillaDiskLow
        expr: max by (job, severity, subject) (flotilla_problem{code="disk_low"})
        for: 2m
        annotations:
          summary: Node {{ $labels.subject }} is running out of disk space.
          runbook: docs/operations/runbooks.md#a-disk-is-full

      - alert: FlotillaCertificateExpiring
        expr: max by (job, severity, subject) (flotilla_problem{code="certificate_expiring"})
        for: 5m
        annotations:
          summary: The certificate of node {{ $labels.subject }} expires soon.
          runbook: docs/operations/runbooks.md#a-certificate-is-expiring

      - alert: FlotillaQueueWithoutWorkers
        expr: max by (job, severity, subject) (flotilla_problem{code="queue_without_workers"})
        for: 5m
        annotations:
          summary: Queue {{ $labels.subject }} has waiting tasks and no workers.
          runbook: docs/operations/runbooks.md#a-queue-has-no-workers

      - alert: FlotillaWorkflowQueueBlocked
        expr: max by (job, severity, subject) (flotilla_problem{code="queue_blocked"})
        for: 5m
        annotations:
          summary: Workflow queue {{ $labels.subject }} starts no runs.
          runbook: docs/operations/runbooks.md#a-workflow-queue-is-blocked

      - alert: FlotillaWorkflowQueueSlow
        expr: max by (job, queue) (flotilla_workflow_queue_oldest_age_seconds) > 3600
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A run has waited in {{ $labels.queue }} for over an hour.
          runbook: docs/operations/runbooks.md#a-workflow-queue-is-blocked

      - alert: FlotillaScheduleFailing
        expr: max by (job, severity, subject) (flotilla_problem{code="schedule_failing"})
        for: 5m
        annotations:
          summary: Schedule {{ $labels.subject }} cannot start its runs.
          runbook: docs/operations/runbooks.md#a-schedule-is-failing

      - alert: FlotillaServiceDegraded
        expr: max by (job, severity, subject) (flotilla_problem{code="service_degraded"})
        for: 10m
        annotations:
          summary: Service {{ $labels.subject }} has too few ready instances, or keeps crashing.
          runbook: docs/operations/runbooks.md#a-service-is-degraded

      - alert: FlotillaRunsParked
        expr: max by (job, severity, subject) (flotilla_problem{code="runs_parked"})
        for: 10m
        annotations:
          summary: No live node can execute some runs of {{ $labels.subject }}.
          runbook: docs/operations/runbooks.md#a-workflow-is-stuck

      - alert: FlotillaRunsPaused
        expr: max by (job, severity, subject) (flotilla_problem{code="runs_paused"})
        for: 1h
        annotations:
          summary: Runs of {{ $labels.subject }} are paused.
          runbook: docs/operations/runbooks.md#a-workflow-is-stuck

      - alert: FlotillaRunsFailed
        expr: max by (job, severity, subject) (flotilla_problem{code="runs_failed"})
        annotations:
          summary: Runs of {{ $labels.subject }} have failed in the last ten minutes.
          runbook: docs/operations/runbooks.md#runs-are-failing

      - alert: FlotillaFleetHeld
        expr: max by (job, severity) (flotilla_problem{code="fleet_held"})
        for: 30m
        annotations:
          summary: The fleet is on hold.
          runbook: docs/operations/runbooks.md#the-fleet-is-on-hold

      - alert: FlotillaClockSkew
        expr: max by (job, severity, subject) (flotilla_problem{code="clock_skew"})
        for: 5m
        annotations:
          summary: The clock of node {{ $labels.subject }} differs from the others.
          runbook: docs/operations/runbooks.md#a-clock-is-wrong

      - alert: FlotillaTimeAhead
        expr: max by (job, severity) (flotilla_problem{code="time_ahead"})
        for: 1m
        annotations:
          summary: The fleet's time is ahead of its clocks, so timers fire late.
          runbook: docs/operations/runbooks.md#the-time-is-ahead

      # Every code without a rule of its own, including those of later versions.
      - alert: FlotillaOtherProblem
        expr: |
          max by (job, code, severity, subject) (
            flotilla_problem{
              code!~"no_quorum|cluster_stuck|node_unreachable|node_not_ready|disk_low|certificate_expiring",
              code!~"queue_without_workers|service_degraded|runs_parked|runs_paused|runs_failed",
              code!~"fleet_held|clock_skew|time_ahead|queue_blocked|schedule_failing"
            }
          )
        for: 5m
        annotations:
          summary: The fleet reports {{ $labels.code }} for {{ $labels.subject }}.
          runbook: docs/operations/runbooks.md#problem-codes
