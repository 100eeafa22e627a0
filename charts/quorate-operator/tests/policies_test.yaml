suite: policies
release: {name: quorate, namespace: quorate-system}
tests:
  - it: warns by default, and rejects only the foreground deletion of a pool's cluster
    template: policies.yaml
    asserts:
      - hasDocuments: {count: 4}
      - equal: {path: 'spec.matchConditions[0].name', value: in-a-pool}
        documentIndex: 2
      - isKind: {of: ValidatingAdmissionPolicy}
        documentIndex: 0
      - equal: {path: spec.failurePolicy, value: Ignore}
        documentIndex: 0
      - equal: {path: spec.validationActions, value: [Warn]}
        documentIndex: 1
  - it: protects from deletion when asked to
    template: policies.yaml
    set: {policies: {warnings: false, keyspaceProtection: false, deletionProtection: true}}
    asserts:
      - hasDocuments: {count: 6}
      - equal: {path: 'spec.matchConstraints.resourceRules[0].resources', value: [persistentvolumeclaims]}
        documentIndex: 2
      - equal: {path: 'spec.matchConstraints.resourceRules[0].resources', value: [namespaces]}
        documentIndex: 4
      - equal: {path: 'spec.matchConstraints.resourceRules[0].operations', value: [DELETE]}
        documentIndex: 0
      - equal: {path: spec.failurePolicy, value: Fail}
        documentIndex: 0
      - equal: {path: spec.validationActions, value: [Deny]}
        documentIndex: 1
  - it: can do without
    template: policies.yaml
    set: {policies: {warnings: false, keyspaceProtection: false, deletionProtection: false}}
    asserts:
      - hasDocuments: {count: 0}
  - it: restricts traffic only when asked to
    template: networkpolicy.yaml
    asserts:
      - hasDocuments: {count: 0}
  - it: lets in scrapes and lets out names, the API and members
    template: networkpolicy.yaml
    set: {networkPolicy: {enabled: true, apiServerPorts: [6443], metricsFrom: [{namespaceSelector: {matchLabels: {a: b}}}]}}
    asserts:
      - isKind: {of: NetworkPolicy}
      - equal: {path: spec.policyTypes, value: [Ingress, Egress]}
      - equal: {path: 'spec.ingress[0].from[0].namespaceSelector.matchLabels', value: {a: b}}
      - contains: {path: 'spec.egress[0].ports', content: {port: 5353, protocol: UDP}}
      - equal: {path: 'spec.egress[1].ports', value: [{port: 6443}]}
      - equal: {path: 'spec.egress[2].ports', value: [{port: 2379}, {port: 2381}]}
  - it: lets anybody scrape when nobody is named
    template: networkpolicy.yaml
    set: {networkPolicy.enabled: true}
    asserts:
      - notExists: {path: 'spec.ingress[0].from'}
  - it: needs no budget for one operator
    template: poddisruptionbudget.yaml
    asserts:
      - hasDocuments: {count: 0}
  - it: keeps one of several through drains
    template: poddisruptionbudget.yaml
    set: {replicas: 2}
    asserts:
      - equal: {path: spec.minAvailable, value: 1}
      - equal: {path: spec.unhealthyPodEvictionPolicy, value: AlwaysAllow}
  - it: can do without a budget
    template: poddisruptionbudget.yaml
    set: {replicas: 2, podDisruptionBudget.enabled: false}
    asserts:
      - hasDocuments: {count: 0}
