# Run with scripts/check-alerts.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: the last node of three reports the lost majority, until it is back
    interval: 1m
    input_series:
      - series: 'flotilla_problems{job="flotilla", instance="n1", pod="p1", code="no_quorum"}'
        values: 1x5 0x5
    alert_rule_test:
      - {eval_time: 0m, alertname: FlotillaNoQuorum, exp_alerts: []}
      - eval_time: 2m
        alertname: FlotillaNoQuorum
        exp_alerts:
          - exp_labels: {job: flotilla, severity: critical}
            exp_annotations:
              summary: A group has lost its majority.
              runbook: docs/operations/runbooks.md#a-majority-is-unreachable
      - {eval_time: 7m, alertname: FlotillaNoQuorum, exp_alerts: []}

  - name: a node that is cut off is unreachable, and neither blames its peers nor reports a lost majority
    interval: 1m
    input_series:
      - series: 'flotilla_problems{job="flotilla", instance="n1", pod="p1", code="no_quorum"}'
        values: 0x10
      - series: 'flotilla_problems{job="flotilla", instance="n2", pod="p2", code="no_quorum"}'
        values: 0x10
      - series: 'flotilla_problems{job="flotilla", instance="n3", pod="p3", code="no_quorum"}'
        values: 2x10
      - series: 'flotilla_problem{job="flotilla", instance="n1", pod="p1", code="node_unreachable", severity="warning", subject="3"}'
        values: 1x10
      - series: 'flotilla_problem{job="flotilla", instance="n2", pod="p2", code="node_unreachable", severity="warning", subject="3"}'
        values: 1x10
      - series: 'flotilla_problem{job="flotilla", instance="n3", pod="p3", code="node_unreachable", severity="warning", subject="1"}'
        values: 1x10
      - series: 'flotilla_problem{job="flotilla", instance="n3", pod="p3", code="node_unreachable", severity="warning", subject="2"}'
        values: 1x10
      - series: 'flotilla_problem{job="flotilla", instance="n3", pod="p3", code="no_quorum", severity="critical", subject="management"}'
        values: 1x10
    alert_rule_test:
      - {eval_time: 5m, alertname: FlotillaNoQuorum, exp_alerts: []}
      - {eval_time: 5m, alertname: FlotillaOtherProblem, exp_alerts: []}
      - eval_time: 5m
        alertname: FlotillaNodeUnreachable
        exp_alerts:
          - exp_labels: {job: flotilla, severity: warning, subject: "3"}
            exp_annotations:
              summary: Node 3 is unreachable.
              runbook: docs/operations/runbooks.md#a-node-is-unreachable

  - name: a restart of two minutes raises no alert
    interval: 1m
    input_series:
      - series: 'flotilla_problem{job="flotilla", instance="n1", pod="p1", code="node_unreachable", severity="warning", subject="3"}'
        values: 1 1 1 stale
      - series: 'up{job="flotilla", instance="n1"}'
        values: 1x5
      - series: 'up{job="flotilla", instance="n3"}'
        values: 0 0 0 1 1 1
    alert_rule_test:
      - {eval_time: 2m, alertname: FlotillaNodeUnreachable, exp_alerts: []}
      - {eval_time: 2m, alertname: FlotillaScrapeFailing, exp_alerts: []}
      - {eval_time: 4m, alertname: FlotillaNodeUnreachable, exp_alerts: []}
      - {eval_time: 4m, alertname: FlotillaScrapeFailing, exp_alerts: []}

  - name: one node and then all nodes cannot be scraped
    interval: 1m
    input_series:
      - series: 'up{job="flotilla", instance="n1"}'
        values: 1x5 0x5
      - series: 'up{job="flotilla", instance="n2"}'
        values: 0x11
    alert_rule_test:
      - eval_time: 4m
        alertname: FlotillaScrapeFailing
        exp_alerts:
          - exp_labels: {job: flotilla, instance: n2, severity: warning}
            exp_annotations:
              summary: Prometheus cannot scrape n2.
              runbook: docs/operations/runbooks.md#a-node-cannot-be-scraped
      - {eval_time: 4m, alertname: FlotillaFleetDown, exp_alerts: []}
      - eval_time: 8m
        alertname: FlotillaFleetDown
        exp_alerts:
          - exp_labels: {job: flotilla, severity: critical}
            exp_annotations:
              summary: Prometheus cannot scrape any node of the fleet.
              runbook: docs/operations/runbooks.md#a-node-cannot-be-scraped

  - name: service discovery has dropped all nodes
    interval: 1m
    input_series:
      - series: 'up{job="flotilla", instance="n1"}'
        values: 1 1 stale
    alert_rule_test:
      - eval_time: 4m
        alertname: FlotillaFleetDown
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: Prometheus cannot scrape any node of the fleet.
              runbook: docs/operations/runbooks.md#a-node-cannot-be-scraped

  - name: each problem raises one alert, however many nodes report it
    interval: 1m
    input_series:
      - series: 'flotilla_problem{job="flotilla", instance="n1", pod="p1", code="cluster_stuck", severity="critical", subject="c1"}'
        values: 1x70
      - series: 'flotilla_problem{job="flotilla", instance="n2", pod="p2", code="cluster_stuck", severity="critical", subject="c1"}'
        values: 1x70
      - series: 'flotilla_problem{job="flotilla", instance="n1", pod="p1", code="node_not_ready", severity="warning", subject="2"}'
        values: 1x70
      - series: 'flotilla_problem{job="flotilla", instance="n2", pod="p2", code="node_not_ready", severity="warning", subject="2"}'
        values: 1x70
      - series: 'flotilla_problem{job="flotilla", instance="n1", pod="p1", code="disk_low", severity="critical", subject="2"}'
        values: 1x70
      - series: 'flotilla_problem{job="flotilla", instance="n2", pod="p2", code="disk_low", severity="critical", subject="2"}'
        values: 1x70
      - series: 'flotilla_problem{job="flotilla", instance="n1", pod="p1", code="certificate_expiring", severity="warning", subject="2"}'
        values: 1x70
      - series: 'flotilla_problem{job="flotilla", instance="n2", pod="p2", code="certificate_expiring", severity="warning", subject="2"}'
        values: 1x70
      - series: 'flotilla_problem{job="flotilla", instance="n1", pod="p1", code="queue_without_workers", severity="warning", subject="gpu-large"}'
        values: 1x70
      - series: 'flotilla_problem{job="flotilla", instance="n2", pod="p2", code="queue_without_workers", severity="warning", subject="gpu-large"}'
        values: 1x70
      - series: 'flotilla_problem{job="flotilla", instance="n1", pod="p1", code="service_degraded", severity="warning", subject="mailer"}'
        values: 1x70
      - series: 'flotilla_problem{job="flotilla", instance="n2", pod="p2", code="service_degraded", severity="warning", subject="mailer"}'
        values: 1x70
      - series: 'flotilla_problem{job="flotilla", instance="n1", pod="p1", code="runs_parked", severity="warning", subject="order"}'
        values: 1x70
      - series: 'flotilla_problem{job="flotilla", instance="n2", pod="p2", code="runs_parked", severity="warning", subject="order"}'
        values: 1x70
      - series: 'flotilla_problem{job="flotilla", instance="n1", pod="p1", code="runs_paused", severity="warning", subject="order"}'
        values: 1x70
      - series: 'flotilla_problem{job="flotilla", instance="n2", pod="p2", code="runs_paused", severity="warning", subject="order"}'
        values: 1x70
      - series: 'flotilla_problem{job="flotilla", instance="n1", pod="p1", code="runs_failed", severity="warning", subject="order"}'
        values: 1x70
      - series: 'flotilla_problem{job="flotilla", instance="n2", pod="p2", code="runs_failed", severity="warning", subject="order"}'
        values: 1x70
      - series: 'flotilla_problem{job="flotilla", instance="n1", pod="p1", code="node_warning", severity="warning", subject="2"}'
        values: 1x70
    alert_rule_test:
      - eval_time: 65m
        alertname: FlotillaClusterStuck
        exp_alerts:
          - exp_labels: {job: flotilla, severity: critical, subject: "c1"}
            exp_annotations:
              summary: Cluster c1 is stuck.
              runbook: docs/operations/runbooks.md#a-cluster-is-stuck
      - eval_time: 65m
        alertname: FlotillaNodeNotReady
        exp_alerts:
          - exp_labels: {job: flotilla, severity: warning, subject: "2"}
            exp_annotations:
              summary: Node 2 is not ready.
              runbook: docs/operations/runbooks.md#a-node-is-not-ready
      - eval_time: 65m
        alertname: FlotillaDiskLow
        exp_alerts:
          - exp_labels: {job: flotilla, severity: critical, subject: "2"}
            exp_annotations:
              summary: Node 2 is running out of disk space.
              runbook: docs/operations/runbooks.md#a-disk-is-full
      - eval_time: 65m
        alertname: FlotillaCertificateExpiring
        exp_alerts:
          - exp_labels: {job: flotilla, severity: warning, subject: "2"}
            exp_annotations:
              summary: The certificate of node 2 expires soon.
              runbook: docs/operations/runbooks.md#a-certificate-is-expiring
      - eval_time: 65m
        alertname: FlotillaQueueWithoutWorkers
        exp_alerts:
          - exp_labels: {job: flotilla, severity: warning, subject: "gpu-large"}
            exp_annotations:
              summary: Queue gpu-large has waiting tasks and no workers.
              runbook: docs/operations/runbooks.md#a-queue-has-no-workers
      - eval_time: 65m
        alertname: FlotillaServiceDegraded
        exp_alerts:
          - exp_labels: {job: flotilla, severity: warning, subject: "mailer"}
            exp_annotations:
              summary: Service mailer has too few ready instances, or keeps crashing.
              runbook: docs/operations/runbooks.md#a-service-is-degraded
      - eval_time: 65m
        alertname: FlotillaRunsParked
        exp_alerts:
          - exp_labels: {job: flotilla, severity: warning, subject: "order"}
            exp_annotations:
              summary: No live node can execute some runs of order.
              runbook: docs/operations/runbooks.md#a-workflow-is-stuck
      - eval_time: 65m
        alertname: FlotillaRunsPaused
        exp_alerts:
          - exp_labels: {job: flotilla, severity: warning, subject: "order"}
            exp_annotations:
              summary: Runs of order are paused.
              runbook: docs/operations/runbooks.md#a-workflow-is-stuck
      - eval_time: 65m
        alertname: FlotillaRunsFailed
        exp_alerts:
          - exp_labels: {job: flotilla, severity: warning, subject: "order"}
            exp_annotations:
              summary: Runs of order have failed in the last ten minutes.
              runbook: docs/operations/runbooks.md#runs-are-failing
      - eval_time: 65m
        alertname: FlotillaOtherProblem
        exp_alerts:
          - exp_labels: {job: flotilla, severity: warning, subject: "2", code: node_warning}
            exp_annotations:
              summary: The fleet reports node_warning for 2.
              runbook: docs/operations/runbooks.md#problem-codes

  - name: a hold alerts only after half an hour, and wrong time within minutes
    interval: 1m
    input_series:
      - series: 'flotilla_problem{job="flotilla", instance="a", code="fleet_held", severity="warning", subject="fleet"}'
        values: 1x40
      - series: 'flotilla_problem{job="flotilla", instance="a", code="clock_skew", severity="warning", subject="2"}'
        values: 1x40
      - series: 'flotilla_problem{job="flotilla", instance="a", code="time_ahead", severity="critical", subject="fleet"}'
        values: 1x40
    alert_rule_test:
      - eval_time: 20m
        alertname: FlotillaFleetHeld
      - eval_time: 35m
        alertname: FlotillaFleetHeld
        exp_alerts:
          - exp_labels: {job: flotilla, severity: warning}
            exp_annotations:
              summary: The fleet is on hold.
              runbook: docs/operations/runbooks.md#the-fleet-is-on-hold
      - eval_time: 6m
        alertname: FlotillaClockSkew
        exp_alerts:
          - exp_labels: {job: flotilla, severity: warning, subject: "2"}
            exp_annotations:
              summary: The clock of node 2 differs from the others.
              runbook: docs/operations/runbooks.md#a-clock-is-wrong
      - eval_time: 2m
        alertname: FlotillaTimeAhead
        exp_alerts:
          - exp_labels: {job: flotilla, severity: critical}
            exp_annotations:
              summary: The fleet's time is ahead of its clocks, so timers fire late.
              runbook: docs/operations/runbooks.md#the-time-is-ahead
      - eval_time: 35m
        alertname: FlotillaOtherProblem

  - name: queues and schedules that have stopped
    interval: 1m
    input_series:
      - series: 'flotilla_problem{job="flotilla", instance="a", code="queue_blocked", severity="warning", subject="q"}'
        values: 1x10
      - series: 'flotilla_problem{job="flotilla", instance="a", code="schedule_failing", severity="warning", subject="s"}'
        values: 1x10
      - series: 'flotilla_workflow_queue_oldest_age_seconds{job="flotilla", instance="a", queue="q"}'
        values: 3500+60x10
      - series: 'flotilla_workflow_queue_oldest_age_seconds{job="flotilla", instance="a", queue="busy"}'
        values: 900x10
    alert_rule_test:
      - eval_time: 9m
        alertname: FlotillaWorkflowQueueBlocked
        exp_alerts:
          - exp_labels: {job: flotilla, severity: warning, subject: q}
            exp_annotations:
              summary: Workflow queue q starts no runs.
              runbook: docs/operations/runbooks.md#a-workflow-queue-is-blocked
      - eval_time: 9m
        alertname: FlotillaWorkflowQueueSlow
        exp_alerts:
          - exp_labels: {job: flotilla, severity: warning, queue: q}
            exp_annotations:
              summary: A run has waited in q for over an hour.
              runbook: docs/operations/runbooks.md#a-workflow-queue-is-blocked
      - eval_time: 9m
        alertname: FlotillaScheduleFailing
        exp_alerts:
          - exp_labels: {job: flotilla, severity: warning, subject: s}
            exp_annotations:
              summary: Schedule s cannot start its runs.
              runbook: docs/operations/runbooks.md#a-schedule-is-failing
      - eval_time: 9m
        alertname: FlotillaOtherProblem
