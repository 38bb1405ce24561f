# Alert rules for weir. See docs/reference/metrics.md.
groups:
  - name: weir
    rules:
      - alert: WeirAgentDown
        expr: up{job="weir"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: 'The agent on {{ $labels.instance }} does not answer'
          description: Traffic and policy continue, but containers cannot start. See journalctl -u weir.
      - alert: WeirComponentFailure
        expr: weir_status{state="failure"} == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.component }} on {{ $labels.instance }} has failed'
          description: weir status shows the reason.
      - alert: WeirComponentWarning
        expr: weir_status{state="warning"} == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.component }} on {{ $labels.instance }} has a warning'
          description: weir status shows the reason.
      - alert: WeirStoreDown
        expr: weir_kvstore_up == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: 'The {{ $labels.scope }} store does not work on {{ $labels.instance }}'
          description: The policy stays in force, but cannot be changed. See weir status.
      - alert: WeirHostUnreachable
        expr: max(weir_unreachable_nodes) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $value }} hosts do not answer or are not connected to the cluster'
          description: weir node list shows them, and weir health the reason.
      - alert: WeirMeshFault
        expr: max by (cluster, host, port) (weir_mesh_fault) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The connection with cluster {{ $labels.cluster }} has a fault: {{ $labels.host }} {{ $labels.port }}'
          description: weir mesh status shows the reason.
      - alert: WeirEndpointWithoutIdentity
        expr: weir_endpoint_state{endpoint_state="waiting-for-identity"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Containers on {{ $labels.instance }} wait for their labels'
          description: Their traffic is denied by default. See weir endpoint list.
      - alert: WeirMapNearlyFull
        expr: weir_bpf_map_pressure > 0.9
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The map {{ $labels.map_name }} on {{ $labels.instance }} is nearly full'
          description: Enlarge it with --bpf-map-size.
      - alert: WeirPoolNearlyFull
        expr: weir_ip_addresses / weir_ipam_capacity > 0.9
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The pool {{ $labels.pool }} on {{ $labels.instance }} is nearly full'
          description: Containers cannot start without a free address.
      - alert: WeirEventsLost
        expr: rate(hubble_lost_events_total[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The agent on {{ $labels.instance }} loses events'
          description: Flows are missing, and the hubble_ metrics are too low. Traffic is not affected.
      - alert: WeirPolicyDenials
        expr: |
          sum by (source, destination) (rate(hubble_policy_verdicts_total{action="dropped", source!="world"}[5m])) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The policy keeps denying {{ $labels.source }} -> {{ $labels.destination }}'
          description: weir observe --verdict DROPPED shows the ports and rules.
      - alert: WeirRequestDenials
        expr: |
          sum by (source, destination) (rate(hubble_flows_processed_total{type="L7", verdict="DROPPED", source!="world"}[5m])) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'Rules keep denying requests {{ $labels.source }} -> {{ $labels.destination }}'
          description: weir observe --type l7 --verdict DROPPED shows them.
      - alert: WeirDnsErrors
        expr: sum by (source) (rate(hubble_dns_responses_total{rcode="Server Failure"}[5m])) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'DNS queries of {{ $labels.source }} fail'
          description: weir observe --protocol dns shows the names.
      - alert: WeirHttpErrors
        expr: |
          sum by (destination) (max by (source, destination) (
            sum by (source, destination, reporter) (rate(hubble_http_requests_total{status=~"5.."}[5m]))))
          / sum by (destination) (max by (source, destination) (
            sum by (source, destination, reporter) (rate(hubble_http_requests_total[5m])))) > 0.05
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'More than 5% of the requests to {{ $labels.destination }} fail'
          description: weir observe --protocol http shows the requests.
