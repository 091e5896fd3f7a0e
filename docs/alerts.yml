# Prometheus rules for a control plane with agents; see metrics.md. They assume a scrape of every member and gateway each 15 s, and that
# the members of a cluster differ only in the label instance.
groups:
- name: keelson-control-plane
  interval: 15s
  rules:
  - alert: KeelsonNoControllers
    expr: absent(keelson_agents) # with several clusters, repeat the rule with a selector for each
    for: 30s
    labels: {severity: critical}
    annotations: {summary: 'No member that is scraped runs the controllers, so no alert about agents, units or sets can fire.'}
  - alert: KeelsonProblem # every failure and warning of the command status
    expr: |
      label_replace(max without (instance, severity) (keelson_problems{severity="failure"}) > 0, "severity", "critical", "", "")
      or max without (instance) (keelson_problems{severity="warning"}) > 0
    annotations: {summary: 'The cluster has {{ $value }} problems with the cause {{ $labels.cause }}. The command status says what to do.'}
  - alert: KeelsonNoQuorum
    expr: max without (instance) (keelson_store_has_leader) == 0
    for: 15s
    labels: {severity: critical}
    annotations: {summary: 'The control plane has no quorum, so no unit is placed, woken or claimed.'}
  - alert: KeelsonMemberUnreachable
    expr: min without (instance) (keelson_store_member_heard and ignoring (member) keelson_store_has_leader == 1) == 0
    for: 15s
    labels: {severity: warning}
    annotations: {summary: 'Member {{ $labels.member }} is unreachable, so the cluster tolerates one failure fewer.'}
  - alert: KeelsonStoreFull
    expr: max without (instance) (keelson_store_alarm) == 1
    labels: {severity: critical}
    annotations: {summary: 'Member {{ $labels.member }} has the alarm {{ $labels.alarm }}, so writes and claims fail.'}
  - alert: KeelsonRestoreWaits
    expr: max without (instance) (keelson_agents_unreported) > 0
    for: 1m
    labels: {severity: critical}
    annotations: {summary: 'After a restore, units with data wait for {{ $value }} agents. The command status names them.'}

- name: keelson-agents
  interval: 15s
  rules:
  - alert: KeelsonAgentLost
    expr: |
      max without (instance, state) (keelson_agents{state="lost"}) > 0
      or sum without (instance) (increase(keelson_agent_losses_total[5m])) > 0
    labels: {severity: warning}
    annotations: {summary: 'An agent of {{ $labels.resource }} is lost, or was in the last five minutes. See status and the events.'}
  - alert: KeelsonAgentCrashed
    expr: sum without (instance, cause) (increase(keelson_unit_stops_total{cause=~"AgentRestarted|ContainerLost"}[5m])) > 0
    labels: {severity: warning}
    annotations: {summary: 'A crash of an agent or its machine has interrupted {{ $labels.resource }}. See their events.'}
  - alert: KeelsonAgentUnhealthy
    expr: max without (instance) (keelson_agents{state="unhealthy"}) > 0
    for: 1m
    labels: {severity: warning}
    annotations: {summary: '{{ $value }} agents take no new units because of their disk or runtime. The command status names them.'}

- name: keelson-gateway-processes
  interval: 15s
  rules:
  - alert: KeelsonGatewayDown # such a gateway may have no metrics of its own
    expr: max without (instance, severity) (keelson_problems{cause=~"GatewayLost|GatewayExpired"}) > 0
    labels: {severity: critical}
    annotations: {summary: '{{ $value }} gateways are lost or have an expired certificate. The command status names them.'}
  - alert: KeelsonGatewayCertificateExpiring # lower the threshold if your certificates are renewed later than that
    expr: keelson_gateway_certificate_expiration_timestamp_seconds - time() < 7 * 86400
    labels: {severity: warning}
    annotations: {summary: 'The HTTPS certificate of {{ $labels.instance }} has less than a week left. Replace {{ $labels.file }}.'}

- name: keelson-units
  interval: 15s
  rules:
  - alert: KeelsonDataStranded
    expr: max without (instance) (keelson_units_stranded{reason!="MachineDrained"}) > 0
    labels: {severity: critical}
    annotations: {summary: '{{ $value }} units in {{ $labels.namespace }} lack their data ({{ $labels.reason }}). See data list.'}
  - alert: KeelsonDataDrained
    expr: max without (instance) (keelson_units_stranded{reason="MachineDrained"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations: {summary: '{{ $value }} units in {{ $labels.namespace }} cannot run until their machines are uncordoned.'}
  - alert: KeelsonUnitsFailing
    expr: max without (instance) (keelson_units_failing) > 0
    for: 5m
    labels: {severity: warning}
    annotations: {summary: '{{ $labels.resource }} in {{ $labels.namespace }} keep failing.'}
  - alert: KeelsonUnitsWaiting
    expr: max without (instance) (keelson_unit_longest_wait_seconds) > 900 # raise it for a batch queue
    labels: {severity: warning}
    annotations: {summary: 'One of {{ $labels.resource }} has waited {{ $value | humanizeDuration }} for an agent. Run explain.'}

- name: keelson-sets
  interval: 15s
  rules:
  - alert: KeelsonSetDown
    expr: max without (instance) (keelson_set_down) == 1
    for: 15s
    labels: {severity: critical}
    annotations: {summary: 'Set {{ $labels.namespace }}/{{ $labels.set }} has no unit that serves. Run explain.'}
  - alert: KeelsonSetDegraded
    expr: max without (instance) (keelson_set_missing_units) > 0
    for: 10m
    labels: {severity: warning}
    annotations: {summary: 'Set {{ $labels.namespace }}/{{ $labels.set }} misses {{ $value }} units. Run explain.'}
  - alert: KeelsonSetStalled
    expr: max without (instance) (keelson_set_stalled) == 1
    for: 1m
    labels: {severity: warning}
    annotations: {summary: 'Set {{ $labels.namespace }}/{{ $labels.set }} makes no progress. Run rollout status.'}
  - alert: KeelsonPoolEmpty
    expr: max without (instance) (keelson_set_spare_units and keelson_set_desired_units > 0) == 0
    for: 2m
    labels: {severity: warning}
    annotations: {summary: 'Set {{ $labels.namespace }}/{{ $labels.set }} has no spare unit, so claims wait or fail.'}

# Each of these needs both a share of the requests and a few of them.
- name: keelson-gateway
  interval: 15s
  rules:
  - alert: KeelsonGatewayErrors
    expr: |
      (
        sum without (instance, tenant, source, code) (increase(keelson_gateway_requests_total{code=~"5.."}[2m]))
        + sum without (instance, tenant) (increase(keelson_gateway_broken_responses_total[2m]))
      ) > 3 > 0.05 * sum without (instance, tenant, source, code) (increase(keelson_gateway_requests_total[2m]))
    labels: {severity: critical}
    annotations: {summary: 'More than 5% of the requests for {{ $labels.namespace }}/{{ $labels.set }} fail. See the log of the gateway.'}
  - alert: KeelsonGatewayUnserved
    expr: |
      sum without (instance, tenant, source, code) (increase(keelson_gateway_requests_total{code=~"429|499"}[2m]))
      > 3 > 0.2 * sum without (instance, tenant, source, code) (increase(keelson_gateway_requests_total[2m]))
    labels: {severity: warning}
    annotations: {summary: 'More than 20% of the requests for {{ $labels.namespace }}/{{ $labels.set }} hit a limit or are abandoned.'}
  - alert: KeelsonGatewaySlow
    expr: |
      (
        sum without (instance, tenant) (increase(keelson_gateway_request_duration_seconds_count[2m]))
        - sum without (instance, tenant, le) (increase(keelson_gateway_request_duration_seconds_bucket{le=~"10|10.0"}[2m]))
      ) > 3 > 0.1 * sum without (instance, tenant) (increase(keelson_gateway_request_duration_seconds_count[2m]))
    labels: {severity: warning}
    annotations: {summary: 'More than 10% of the requests for {{ $labels.namespace }}/{{ $labels.set }} wait over 10 s for a response.'}
