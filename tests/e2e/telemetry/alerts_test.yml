# For `promtool test rules`. Each alert fires for the unhealthy series, and not for the healthy ones beside them.
rule_files:
  - ../../../misc/monitoring/alerts.yml

tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="roo",instance="a"}', values: '1x20'}
      - {series: 'roo_build_info{job="roo",instance="a"}', values: '1x20'}
      - {series: 'roo_build_info{job="roo",instance="b"}', values: '1 1 stale'}
      - {series: 'roo_build_info{job="gone",instance="c"}', values: '1 1 stale'}
      - {series: 'roo_build_info{job="updated",instance="old"}', values: '1 1 stale'}
      - {series: 'roo_build_info{job="updated",instance="new"}', values: '_x3 1x17'}
      - {series: 'up{job="updated",instance="new"}', values: '_x3 1x17'}
    alert_rule_test:
      - alertname: RooNodeMissing
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: roo}
            exp_annotations:
              summary: "The Roo cluster roo has fewer nodes than it had in the last day"
              description: "Run `roo node ls`. If the node was removed on purpose, silence this alert for a day."
      - alertname: RooAllNodesDown
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: critical, job: gone}
            exp_annotations:
              summary: "No node of the Roo cluster gone can be scraped"
              description: "Its sites may be down. Check that Roo runs, and that the token of Prometheus is valid."

  - interval: 1m
    input_series:
      - {series: 'up{job="roo",instance="a"}', values: '1 0x20'}
      - {series: 'roo_build_info{job="roo",instance="a"}', values: '1'}
      - {series: 'up{job="roo",instance="b"}', values: '1x20'}
      - {series: 'roo_build_info{job="roo",instance="b"}', values: '1x20'}
      - {series: 'up{job="other",instance="c"}', values: '0x20'}
    alert_rule_test:
      - alertname: RooNodeDown
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: roo, instance: a}
            exp_annotations:
              summary: "Roo on a cannot be scraped"
              description: "Run `roo node ls` on another node, and read this node's log."

  - interval: 1m
    input_series:
      - {series: 'roo_raft_is_leader{job="roo",instance="a"}', values: '0x5'}
      - {series: 'roo_raft_is_leader{job="other",instance="c"}', values: '1x5'}
      - {series: 'roo_raft_is_leader{job="other",instance="d"}', values: '0x5'}
    alert_rule_test:
      - alertname: RooNoLeader
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: roo}
            exp_annotations:
              summary: "The Roo cluster roo has no leader"
              description: "Requests are served, but routes and certificates cannot change. Start a majority of the voters."

  - interval: 1m
    input_series:
      - {series: 'roo_raft_term{job="roo",instance="a"}', values: '1+1x20'}
      - {series: 'roo_raft_term{job="other",instance="c"}', values: '1x10 2x10'}
    alert_rule_test:
      - alertname: RooFrequentElections
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: roo}
            exp_annotations:
              summary: "The Roo cluster roo keeps electing leaders"
              description: "Check the voters for packet loss, slow disks and CPU throttling."

  - interval: 1m
    input_series:
      - {series: 'roo_store_revision{job="roo",instance="a"}', values: '100x20'}
      - {series: 'roo_store_revision{job="roo",instance="b"}', values: '1000+6000x20'}
      - {series: 'roo_store_revision{job="roo",instance="c"}', values: '0+6000x20'}
    alert_rule_test:
      - alertname: RooNodeLagging
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: roo, instance: a}
            exp_annotations:
              summary: "Roo on a is more than two minutes behind its cluster"
              description: "It serves outdated routes. Run `roo status` on it."

  - interval: 1m
    input_series:
      - {series: 'roo_requests_total{job="roo",instance="a",route="shop",code="200"}', values: '0+90x20'}
      - {series: 'roo_requests_total{job="roo",instance="a",route="shop",code="502"}', values: '0+10x20'}
      - {series: 'roo_requests_total{job="roo",instance="a",route="blog",code="404"}', values: '0+99x20'}
      - {series: 'roo_requests_total{job="roo",instance="a",route="blog",code="500"}', values: '0+1x20'}
    alert_rule_test:
      - alertname: RooHighErrorRate
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: roo, route: shop}
            exp_annotations:
              summary: "10% of the requests to shop end with a 5xx status"
              description: "`roo_refusals_total` has the reasons of Roo's own errors; the rest come from the upstream."

  - interval: 1m
    input_series:
      - {series: 'roo_upstream_up{job="roo",instance="a",route="shop"}', values: '0x10'}
      - {series: 'roo_requests_total{job="roo",instance="a",route="shop",code="503"}', values: '0+1x10'}
      - {series: 'roo_upstream_up{job="roo",instance="a",route="sleeping"}', values: '0x10'}
    alert_rule_test:
      - alertname: RooNoHealthyUpstream
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, job: roo, route: shop}
            exp_annotations:
              summary: "shop has no healthy instance"
              description: "`roo upstream ls` shows each instance and why it is ejected."

  - interval: 1m
    input_series:
      - {series: 'roo_upstream_duration_seconds_bucket{job="roo",instance="a",route="shop",le="2.5"}', values: '0+50x20'}
      - {series: 'roo_upstream_duration_seconds_bucket{job="roo",instance="a",route="shop",le="5"}', values: '0+100x20'}
      - {series: 'roo_upstream_duration_seconds_bucket{job="roo",instance="a",route="shop",le="+Inf"}', values: '0+100x20'}
      - {series: 'roo_upstream_duration_seconds_bucket{job="roo",instance="a",route="blog",le="2.5"}', values: '0+99x20'}
      - {series: 'roo_upstream_duration_seconds_bucket{job="roo",instance="a",route="blog",le="5"}', values: '0+100x20'}
      - {series: 'roo_upstream_duration_seconds_bucket{job="roo",instance="a",route="blog",le="+Inf"}', values: '0+100x20'}
    alert_rule_test:
      - alertname: RooSlowUpstream
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: roo, route: shop}
            exp_annotations:
              summary: "The p95 response time of the upstream of shop is above 2.5 s"
              description: "This is the time until its response headers. Exclude routes that use long polling."

  - interval: 1m
    input_series:
      - {series: 'roo_tls_cert_failures{job="roo",instance="a",name="shop"}', values: '4x20'}
      - {series: 'roo_tls_cert_failures{job="roo",instance="a",name="blog"}', values: '1x20'}
    alert_rule_test:
      - alertname: RooCertificateIssuanceFailing
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: roo, name: shop}
            exp_annotations:
              summary: "Orders for the certificate of shop keep failing"
              description: "`roo cert show` has the last error."

  - interval: 1m
    input_series:
      - {series: 'roo_tls_cert_not_after_seconds{job="roo",instance="a",name="unused"}', values: '86400x20'}
      - {series: 'roo_expiry_seconds{job="roo",instance="a",kind="certificate",name="shop"}', values: '86400x20'}
      - {series: 'roo_expiry_seconds{job="roo",instance="a",kind="certificate",name="blog"}', values: '259200x20'}
    alert_rule_test:
      - alertname: RooCertificateExpiresSoon
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: roo, name: shop}
            exp_annotations:
              summary: "The certificate of shop expires within 36 hours, or has expired"
              description: "`roo cert show` says why it was not renewed."

  - interval: 1m
    input_series:
      - {series: 'roo_expiry_seconds{job="roo",instance="a",kind="token",name="ci",state="warning"}', values: '9000x20'}
      - {series: 'roo_expiry_seconds{job="roo",instance="a",kind="client-ca",name="a",state="error"}', values: '0x20'}
      - {series: 'roo_expiry_seconds{job="roo",instance="a",kind="certificate",name="b",state="ok"}', values: '9000x20'}
    alert_rule_test:
      - alertname: RooExpiring
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: roo, kind: token, name: ci, state: warning}
            exp_annotations:
              summary: "The token ci expires soon, or has expired"
              description: "`roo doctor` says how to replace it."
          - exp_labels: {severity: critical, job: roo, kind: client-ca, name: a, state: error}
            exp_annotations:
              summary: "The client-ca a expires soon, or has expired"
              description: "`roo doctor` says how to replace it."

  - interval: 1m
    input_series:
      - {series: 'roo_config_rejected_label{job="roo",instance="a",service="shop",label="roo.hots"}', values: '1x10'}
    alert_rule_test:
      - alertname: RooLabelRejected
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: roo, service: shop, label: roo.hots}
            exp_annotations:
              summary: "The Docker label roo.hots of shop is invalid or in conflict"
              description: "`roo status` has the error."

  - interval: 1m
    input_series:
      - {series: 'roo_backup_late{job="roo",instance="a"}', values: '1x10'}
      - {series: 'roo_backup_late{job="roo",instance="b"}', values: '0x10'}
      - {series: 'roo_backup_late{job="roo",instance="c"}', values: '0x8 1 1'}
    alert_rule_test:
      - alertname: RooBackupLate
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: roo, instance: a}
            exp_annotations:
              summary: "The scheduled backup of Roo on a has failed or is overdue"
              description: "`roo doctor` shows the cause."

  - interval: 1m
    input_series:
      - {series: 'roo_route_ports{job="roo",instance="a",state="failed"}', values: '1x10'}
      - {series: 'roo_route_ports{job="roo",instance="b",state="open"}', values: '1x10'}
    alert_rule_test:
      - alertname: RooPortNotOpen
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: roo, instance: a, state: failed}
            exp_annotations:
              summary: "Roo on a cannot listen on a port that a route names"
              description: "The node's log has the address and the cause."

  - interval: 1m
    input_series:
      - {series: 'roo_access_log_lost_total{job="roo",instance="a"}', values: '0+5x20'}
      - {series: 'roo_access_log_lost_total{job="roo",instance="b"}', values: '5x20'}
    alert_rule_test:
      - alertname: RooAccessLogDropping
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: roo, instance: a}
            exp_annotations:
              summary: "Roo on a drops access log lines"
              description: "The log's disk is full or too slow, or the file cannot be opened."

  - interval: 1m
    input_series:
      - {series: 'roo_otlp_spans_dropped_total{job="roo",instance="a",reason="failed"}', values: '0+5x20'}
      - {series: 'roo_otlp_spans_dropped_total{job="roo",instance="b",reason="failed"}', values: '5x20'}
    alert_rule_test:
      - alertname: RooSpansDropping
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: roo, instance: a}
            exp_annotations:
              summary: "Roo on a drops spans"
              description: "Check the collector, or sample fewer traces with --trace."
