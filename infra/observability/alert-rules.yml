# Alerts for services on nestjs-stan: rule_files of Prometheus, or the spec of a PrometheusRule.
groups:
  - name: nestjs-stan
    rules:
      - alert: StanSessionDown
        expr: min by (job, instance, client) (stan_session_up) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} has no session ({{ $labels.client }})'
          description: 'It can neither receive nor publish events. Check that the broker is up and reachable.'
      - alert: StanProblem
        expr: max by (job, kind, subject) (stan_problems{kind!="paused"}) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.job }} has a problem of the kind {{ $labels.kind }}{{ with $labels.subject }} on {{ . }}{{ end }}'
          description: 'Its health is degraded. Its log and nestjs-stan doctor give the cause and the fix.'
      - alert: StanDoctorError
        # This rule and the next two need nestjs-stan exporter.
        expr: max by (job, rule) (stan_doctor_findings{severity="error"}) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: 'doctor reports {{ $labels.rule }} (findings: {{ $value | printf "%.0f" }})'
          description: 'Events are lost or not handled. nestjs-stan doctor names the service and the fix.'
      - alert: StanDoctorWarning
        expr: max by (job, rule) (stan_doctor_findings{severity="warning"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: 'doctor reports {{ $labels.rule }} (findings: {{ $value | printf "%.0f" }})'
          description: 'Events are likely to be lost or late. nestjs-stan doctor names the service and the fix.'
      - alert: StanDoctorIncomplete
        expr: min by (job) (stan_doctor_up) == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.job }} cannot read the broker or a database, so findings may be missing'
          description: 'Run nestjs-stan doctor with the flags of the exporter to see why.'
      - alert: StanJobOverdue
        # No run has succeeded since a due time that was over an hour ago; raise the offset for jobs that take longer.
        # An instance knows only its own runs, so the ranges bridge deploys. 60 s allow for clocks that differ.
        expr: >-
          time() - (
            max by (subject, handler) (max_over_time(stan_job_last_due_timestamp_seconds[1d] offset 1h))
            > 60 + max by (subject, handler) (max_over_time(stan_job_last_success_timestamp_seconds[2d]))
          ) < 86400
          and on (subject, handler) stan_job_last_due_timestamp_seconds
          unless on (subject) max_over_time(stan_problems{kind="paused"}[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.handler }} has not succeeded since it was due {{ $value | humanizeDuration }} ago'
          description: 'The job hangs, fails or was not published. Run nestjs-stan doctor, and read the log of the service.'
      - alert: StanLagGrows
        expr: >-
          max by (job, subject, queue_group, durable) (stan_lag_events) > 1000
          and max by (job, subject, queue_group, durable) (deriv(stan_lag_events[15m])) > 0
          unless min by (job, subject, queue_group, durable) (stan_durable_paused) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.queue_group }} falls behind on {{ $labels.subject }}: {{ $value | printf "%.0f" }} events'
          description: 'Events arrive faster than they are handled. Check handler duration and concurrency, or add instances.'
      - alert: StanDurableOffline
        expr: max by (job, subject, queue_group, durable) (stan_durable_offline) == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: 'the durable {{ $labels.durable }} on {{ $labels.subject }} is offline'
          description: 'Its events wait on the server until the service starts, or until retention limits drop them.'
      - alert: StanEventsLost
        expr: max by (job, subject, queue_group, durable) (increase(stan_lost_events_total[10m])) > 0
        labels: { severity: critical }
        annotations:
          summary: '{{ $value | printf "%.0f" }} events of {{ $labels.subject }} were dropped before {{ $labels.queue_group }} got them'
          description: 'The limits of the channel dropped them. Raise max_msgs, max_bytes or max_age, or handle faster.'
      - alert: StanDeadLetters
        # The second part catches dead letters from before a new instance's first scrape: increase() needs two samples.
        expr: >-
          sum by (job, subject, handler) (increase(stan_handled_total{outcome="dead_lettered"}[10m])) > 0
          or sum by (job, subject, handler) (
            stan_handled_total{outcome="dead_lettered"} unless stan_handled_total{outcome="dead_lettered"} offset 10m
          ) > 0
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.handler }} dead-lettered {{ $value | printf "%.0f" }} events of {{ $labels.subject }}'
          description: 'nestjs-stan dead-letters list shows why; replay them once the cause is fixed.'
      - alert: StanHandlersFail
        # A RetryLaterException, as after an HTTP 429, counts only while no run succeeds.
        expr: >-
          sum by (job, subject, handler) (rate(stan_handled_total{outcome="failed"}[5m]))
          / sum by (job, subject, handler) (rate(stan_handled_total{outcome=~"acked|failed"}[5m])) > 0.1
          unless sum by (job, subject, handler) (rate(stan_handled_total{outcome="failed"}[5m]))
          - sum by (job, subject, handler) (rate(stan_deferred_total[5m]))
          < 0.1 * (sum by (job, subject, handler) (rate(stan_handled_total{outcome="acked"}[5m])) > 0)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.handler }} fails on more than a tenth of its runs'
          description: 'The log of the service names the error and the trace.'
      - alert: StanPublishesFail
        # The second part catches a series that starts at 1: increase() needs two samples.
        expr: >-
          sum by (job) (increase(stan_published_total{outcome="failed"}[5m])) > 0
          or sum by (job) (
            stan_published_total{outcome="failed"} unless stan_published_total{outcome="failed"} offset 5m
          ) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.job }} cannot publish: {{ $value | printf "%.0f" }} events are not known to be stored'
          description: 'Events published without the outbox are lost when the process exits.'
      - alert: StanRequestsFail
        # A rejection is a deliberate reply, such as an RpcException.
        expr: >-
          sum by (job, role, subject) (rate(stan_requests_total{outcome!~"succeeded|rejected"}[5m]))
          / sum by (job, role, subject) (rate(stan_requests_total[5m])) > 0.1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: '{{ $value | humanizePercentage }} of the requests to {{ $labels.subject }} fail in the {{ $labels.role }} {{ $labels.job }}'
          description: 'The label outcome of stan_requests_total says how. Check that the responding service runs, and read its log.'
      - alert: StanVersionMissing
        expr: max by (job, stream) (stan_oldest_parked_seconds) > 300
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'an event of {{ $labels.stream }} has waited {{ $value | humanizeDuration }} for an earlier version'
          description: 'Replay the dead letter of the missing version, or skip it with StanParked.skip().'
      - alert: StanOutboxStalled
        expr: max by (job) (stan_outbox_oldest_seconds) > 300
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'an event has waited {{ $value | humanizeDuration }} in the outbox of {{ $labels.job }}'
          description: 'Nothing is lost, but other services are behind. Check the broker, and run nestjs-stan outbox list.'
      - alert: StanOutboxRefused
        expr: max by (job) (stan_outbox_events{state="refused"}) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: 'the broker refuses {{ $value | printf "%.0f" }} events in the outbox of {{ $labels.job }}'
          description: 'They block later events of their keys. nestjs-stan outbox list shows why; fix the cause or discard them.'
      - alert: StanMonitoringDown
        expr: min by (job) (stan_monitoring_up) == 0
        for: 10m
        labels: { severity: info }
        annotations:
          summary: '{{ $labels.job }} cannot reach the monitoring port, so its lag is unknown'
          description: 'Health stays degraded meanwhile; events are handled as before.'
