suite: notes and the Helm test
release: {name: quorate, namespace: quorate-system}
tests:
  - it: says where it is and what comes next
    template: NOTES.txt
    asserts:
      - matchRegexRaw: {pattern: 'installed as quorate-operator in namespace quorate-system'}
      - matchRegexRaw: {pattern: 'every namespace'}
      - matchRegexRaw: {pattern: 'keeps the CustomResourceDefinition'}
  - it: says how to install it again under another name
    template: NOTES.txt
    asserts:
      - matchRegexRaw: {pattern: 'add --take-ownership'}
  - it: gives members the image that the operator has
    template: NOTES.txt
    set: {image.repository: registry.example.com/quorate}
    asserts:
      - matchRegexRaw: {pattern: 'image:\n       repository: registry.example.com/quorate\n   EOF'}
  - it: names the namespaces whose clusters it manages
    template: NOTES.txt
    set: {watchNamespaces: [a, b]}
    asserts:
      - matchRegexRaw: {pattern: 'KvClusters in these namespaces: a, b'}
  - it: warns where uninstalling takes every cluster along
    template: NOTES.txt
    set: {crds.keep: false}
    asserts:
      - matchRegexRaw: {pattern: 'WARNING: crds.keep is false'}
  - it: tests by asking, without creating anything
    template: tests/readiness.yaml
    asserts:
      - isKind: {of: Pod}
      - equal: {path: 'metadata.annotations["helm.sh/hook"]', value: test}
      - equal: {path: spec.automountServiceAccountToken, value: false}
      - equal: {path: 'metadata.labels["app.kubernetes.io/component"]', value: test}
      - equal: {path: spec.securityContext.runAsNonRoot, value: true}
      - equal: {path: 'spec.containers[0].args[0]', value: probe}
      - contains: {path: 'spec.containers[0].args', content: 'http://quorate-operator-metrics.quorate-system:8080/readyz'}
  - it: has nothing to ask without the Service
    template: tests/readiness.yaml
    set: {metrics.service.enabled: false}
    asserts:
      - hasDocuments: {count: 0}
