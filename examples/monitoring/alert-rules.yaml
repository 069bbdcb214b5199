# Alert rules for Prometheus. Adapt the limits to your jobs.
groups:
  - name: taskd
    rules:
      # A server that is down reports no metrics, so no other rule notices it. These two rules assume that the scrape
      # job has the name taskd.
      - alert: TaskdServerDown
        expr: up{job="taskd"} == 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} does not answer: check the taskd process and the network"
      - alert: TaskdNoServers
        expr: absent(up{job="taskd"})
        for: 5m
        annotations:
          summary: "Prometheus knows no server of taskd: check the scrape job's targets, and its name in these rules"
      - alert: TaskdServerUnregistered
        expr: taskd_registered == 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} reaches no name server, so new clients can't find it"
      - alert: TaskdNoWorker
        expr: sum by (app) (taskd_app_workers) == 0 and sum by (app) (taskd_runs{state="ready"}) > 0
        for: 2m
        annotations:
          summary: "App {{ $labels.app }} has runs to do, but no worker: start one, unless the broker is down"
      - alert: TaskdRunsWait
        expr: max by (app) (taskd_oldest_due_run_seconds) > 300
        for: 1m
        annotations:
          summary: "A run of app {{ $labels.app }} has been due for more than 5 minutes: check its workers, budgets and throttles"
      - alert: TaskdRunsHeld
        expr: max by (app, hold) (taskd_oldest_held_run_seconds) > 1800
        for: 1m
        annotations:
          summary: "A limit ({{ $labels.hold }}) has held a run for more than 30 minutes: see taskctl apps processors {{ $labels.app }}"
      - alert: TaskdProcessorFailing
        expr: max by (app, processor) (taskd_processor_failing) == 1
        for: 1m
        annotations:
          summary: "{{ $labels.processor }} of {{ $labels.app }} fails most attempts: see taskctl apps processors {{ $labels.app }}"
      - alert: TaskdLongPause
        expr: max by (app, processor) (taskd_app_paused) == 1
        for: 1d
        annotations:
          summary: "{{ $labels.app }} {{ $labels.processor }} has been paused for a day: taskctl apps resume ends that"
      # Never fires for a budget with per, which has no taskd_budget_limit. TaskdRunsWait covers its runs.
      - alert: TaskdBudgetUsedUp
        expr: >-
          max by (app, budget) (taskd_budget_used / taskd_budget_limit) > 0.9
          and max by (app, budget) (taskd_budget_waiting_runs) > 0
        for: 15m
        annotations:
          summary: "Runs of {{ $labels.app }} wait for the budget {{ $labels.budget }}: see taskctl budgets ls {{ $labels.app }}"
      # Leaves out keys and the values of budgets: in a large app, one of them is nearly always throttled.
      - alert: TaskdThrottled
        expr: >-
          max by (app, scope) (max_over_time(taskd_app_throttles{scope="processor"}[2m])) > 0
          or label_replace(max by (app) (max_over_time(taskd_budget_throttled[2m])), "scope", "budget", "", "") > 0
        for: 15m
        annotations:
          summary: "A service keeps throttling a {{ $labels.scope }} of {{ $labels.app }}: see taskctl apps ls"
      # A job's counters appear with its first ended run, and increase() misses a counter that starts above 0. So the
      # next two alerts compare with the value of 10 minutes ago, or with 0 if there was none. The counters are
      # computed from the log, so a restart doesn't reset them.
      - record: job:runs_failed:max
        expr: sum by (app, job) (max by (app, job, state, shard) (taskd_runs_ended_total{state=~"dead|timed_out"}))
      - record: job:fires_skipped:max
        expr: max by (app, job) (taskd_job_fires_skipped_total)
      - alert: TaskdDeadRuns
        expr: >-
          job:runs_failed:max >
          (last_over_time(job:runs_failed:max[1d] offset 10m) or 0 * job:runs_failed:max)
        annotations:
          summary: "Runs of {{ $labels.app }} {{ $labels.job }} failed for the last time: see taskctl dlq ls {{ $labels.app }}"
      - record: app:runs_refused:max
        expr: sum by (app) (max by (app, shard) (taskd_runs_refused_total))
      - alert: TaskdRunsRefused
        expr: >-
          app:runs_refused:max >
          (last_over_time(app:runs_refused:max[1d] offset 10m) or 0 * app:runs_refused:max)
        annotations:
          summary: "Runs of {{ $labels.app }} will never start: see taskctl runs ls {{ $labels.app }} --state REFUSED"
      - alert: TaskdFiresSkipped
        expr: >-
          job:fires_skipped:max >
          (last_over_time(job:fires_skipped:max[1d] offset 10m) or 0 * job:fires_skipped:max)
        annotations:
          summary: "Job {{ $labels.job }} of {{ $labels.app }} skipped a fire: its runs take longer than its interval"
      - alert: TaskdDiskLow
        expr: taskd_disk_left_bytes < 2 * taskd_disk_min_free_bytes
        for: 5m
        annotations:
          summary: "The disk of {{ $labels.instance }} is almost full: taskd will refuse records soon"
      - alert: TaskdDiskHangs
        expr: taskd_disk_hanging == 1
        for: 1m
        annotations:
          summary: "The disk of {{ $labels.instance }} completes no writes"
      - alert: TaskdBrokersHaveNoLeader
        expr: taskd_replicas_has_leader == 0
        for: 1m
        annotations:
          summary: "The broker {{ $labels.instance }} knows no leader: run taskctl cluster health"
      - alert: TaskdLeaderDoesNotServe
        expr: taskd_replicas_unavailable > 0
        for: 1m
        annotations:
          summary: "The leading broker {{ $labels.instance }} can't serve some partitions: run taskctl cluster health"
      - alert: TaskdReplicasIncomplete
        expr: taskd_replicas_has_problem + taskd_replicas_brokers_down + taskd_replicas_under_replicated > 0
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} sees a broker that could not take over: run taskctl cluster health"
      - alert: TaskdPartitionsRefuse
        expr: taskd_broker_partitions_refusing > 0
        for: 5m
        annotations:
          summary: "Partitions of {{ $labels.instance }} accept no records: see taskctl topics"
      - alert: TaskdWipeFails
        expr: taskd_wipe_failures > 0
        for: 6h
        annotations:
          summary: "{{ $labels.instance }} can't remove erased runs from the disks: see its log, or run taskctl apps wipe"
      - alert: TaskdNameServerFrozen
        expr: taskd_nameserver_frozen == 1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} reaches too few of the other name servers: check the network"
      - alert: TaskdCertificateExpires
        expr: taskd_tls_certificate_remaining_seconds < 7 * 86400
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires within a week"
