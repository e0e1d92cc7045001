# Alerts for ood. Each summary ends with the command that shows the details.
groups:
  - name: ood
    rules:
      - alert: OodDown
        expr: up{job="ood"} == 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "ood on {{ $labels.instance }} is not responding: ood doctor" }

      - alert: OodClusterHasNoMajority
        expr: ood_cluster_majority == 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.instance }} has no quorum and refuses changes: ood doctor" }

      - alert: OodMachineDown
        expr: ood_cluster_machines_answering < ood_cluster_machines
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "a cluster member is not responding: ood status" }

      - alert: OodAppDown
        expr: ood_app_workers_online == 0 and ood_app_workers_wanted > 0
        for: 30s
        labels: { severity: critical }
        annotations: { summary: "no worker of {{ $labels.app }} is responding: ood why {{ $labels.app }}" }

      - alert: OodAppHasNoServer
        expr: max by (app) (ood_upstream_online) == 0
        for: 30s
        labels: { severity: critical }
        annotations: { summary: "no upstream server of {{ $labels.app }} is responding: ood status {{ $labels.app }}" }

      - alert: OodServerAway
        expr: ood_upstream_online == 0
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.upstream }} of {{ $labels.app }} gets no requests: ood status {{ $labels.app }}" }

      - alert: OodWorkersMissing
        expr: ood_app_workers_online < ood_app_workers_wanted
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.app }} has too few workers: ood status {{ $labels.app }}" }

      - alert: OodWorkersDie
        expr: increase(ood_worker_restarts_total[15m]) > 3
        labels: { severity: warning }
        annotations: { summary: "worker {{ $labels.instance }} of {{ $labels.app }} keeps crashing: ood why {{ $labels.app }}" }

      - alert: OodErrors
        expr: |
          sum by (app) (rate(ood_http_requests_total{code="5xx"}[5m]))
            / sum by (app) (rate(ood_http_requests_total[5m])) > 0.05
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "5% of the responses of {{ $labels.app }} are errors: ood log {{ $labels.app }} --err" }

      - alert: OodSlow
        expr: |
          histogram_quantile(0.95,
            sum by (app, le) (rate(ood_http_request_duration_seconds_bucket[5m]))) > 1
        for: 10m
        labels: { severity: warning }
        annotations: { summary: "5% of the responses of {{ $labels.app }} take more than 1 s: ood monit" }

      - alert: OodCertificateExpires
        expr: ood_certificate_not_after_seconds - time() < 7 * 86400
        for: 1h
        labels: { severity: critical }
        annotations: { summary: "the certificate {{ $labels.name }} expires within a week: ood cert show {{ $labels.name }}" }

      - alert: OodCertificateTrouble
        expr: ood_certificate_trouble > 0
        for: 6h
        labels: { severity: warning }
        annotations: { summary: "something is wrong with the certificate {{ $labels.name }}: ood cert show {{ $labels.name }}" }

      - alert: OodSecurityFinding
        expr: ood_app_findings{kind!="unchecked"} > 0
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.app }} has a critical vulnerability or an intrusion alert: ood status {{ $labels.app }}" }

      - alert: OodAccessLogLost
        expr: increase(ood_access_log_lost_total[5m]) > 0
        labels: { severity: warning }
        annotations: { summary: "access log lines of {{ $labels.app }} were lost: is the disk full or slow?" }

      - alert: OodServerDown
        expr: ood_l4_server_weight == 0
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.server }} of {{ $labels.service }} gets no connections: ood lb show-services" }
