suite: monitoring
release: {name: quorate, namespace: quorate-system}
tests:
  - it: has a Service in front of the operator
    template: service.yaml
    set: {metrics.service.annotations: {a: b}}
    asserts:
      - isKind: {of: Service}
      - equal: {path: metadata.name, value: quorate-operator-metrics}
      - equal: {path: 'spec.ports[0].port', value: 8080}
      - equal: {path: metadata.annotations.a, value: b}
      - equal: {path: 'spec.selector["app.kubernetes.io/component"]', value: operator}
  - it: can do without
    template: service.yaml
    set: {metrics.service.enabled: false}
    asserts:
      - hasDocuments: {count: 0}
  - it: makes nothing of the Prometheus operator's by default
    templates: [servicemonitor.yaml, podmonitor.yaml, prometheusrule.yaml, dashboards.yaml]
    asserts:
      - hasDocuments: {count: 0}
  - it: scrapes the operator under the job that the alerts name
    template: servicemonitor.yaml
    set:
      metrics.serviceMonitor: {enabled: true, interval: 15s, labels: {release: prom}}
    asserts:
      - isKind: {of: ServiceMonitor}
      - equal: {path: metadata.labels.release, value: prom}
      - equal: {path: 'spec.endpoints[0].interval', value: 15s}
      - equal: {path: 'spec.endpoints[0].honorLabels', value: true}
      - equal: {path: 'spec.endpoints[0].relabelings[0]', value: {targetLabel: job, replacement: quorate-operator}}
  - it: scrapes the members of every cluster, ready or not
    template: podmonitor.yaml
    set:
      metrics.podMonitor: {enabled: true, labels: {release: prom}}
    asserts:
      - isKind: {of: PodMonitor}
      - equal: {path: metadata.labels.release, value: prom}
      - equal: {path: spec.namespaceSelector, value: {any: true}}
      - equal: {path: 'spec.selector.matchLabels["app.kubernetes.io/component"]', value: node}
      - equal: {path: 'spec.podMetricsEndpoints[0].relabelings[0]', value: {targetLabel: job, replacement: quorate-member}}
      - equal: {path: 'spec.podMetricsEndpoints[0].relabelings[1].targetLabel', value: cluster}
  - it: scrapes only where the operator looks
    template: podmonitor.yaml
    set: {metrics.podMonitor.enabled: true, watchNamespaces: [a]}
    asserts:
      - equal: {path: spec.namespaceSelector, value: {matchNames: [a]}}
  - it: has the alerts, each with its entry in the runbook
    template: prometheusrule.yaml
    set:
      metrics.prometheusRule: {enabled: true, labels: {role: alert}}
    asserts:
      - isKind: {of: PrometheusRule}
      - equal: {path: metadata.labels.role, value: alert}
      - equal: {path: 'spec.groups[0].name', value: quorate-members}
      - equal: {path: 'spec.groups[0].rules[0].alert', value: QuorateMemberDown}
      - equal: {path: 'spec.groups[0].rules[0].annotations.runbook_url', value: 'docs/runbook.md#quoratememberdown'}
      - matchRegex: {path: 'spec.groups[0].rules[0].annotations.summary', pattern: '\{\{ \$labels\.pod \}\}'}
  - it: leads to the copy of the runbook that is named
    template: prometheusrule.yaml
    set: {metrics.prometheusRule: {enabled: true, runbookURL: 'https://wiki.example/quorate'}}
    asserts:
      - equal: {path: 'spec.groups[0].rules[0].annotations.runbook_url', value: 'https://wiki.example/quorate#quoratememberdown'}
  - it: has the dashboards, found by their label
    template: dashboards.yaml
    set: {metrics.dashboards.enabled: true}
    asserts:
      - hasDocuments: {count: 3}
      - isKind: {of: ConfigMap}
      - equal: {path: 'metadata.labels.grafana_dashboard', value: '1'}
      - equal: {path: 'metadata.annotations.grafana_folder', value: Quorate}
      - matchRegex: {path: 'data["quorate-cluster.json"]', pattern: '"uid": "quorate-cluster"'}
        documentIndex: 0
      - matchRegex: {path: 'data["quorate-operator.json"]', pattern: '"uid": "quorate-operator"'}
        documentIndex: 2
