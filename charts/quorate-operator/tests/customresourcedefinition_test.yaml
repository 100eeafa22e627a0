suite: definition
templates: [customresourcedefinition.yaml]
release: {name: quorate, namespace: quorate-system}
tests:
  - it: includes KvKeyspace
    documentIndex: 1
    asserts:
      - equal: {path: metadata.name, value: kvkeyspaces.quorate.dev}
      - equal: {path: 'metadata.annotations["helm.sh/resource-policy"]', value: keep}
  - it: outlives the chart
    documentIndex: 0
    asserts:
      - isKind: {of: CustomResourceDefinition}
      - equal: {path: metadata.name, value: kvclusters.quorate.dev}
      - equal: {path: 'metadata.annotations["helm.sh/resource-policy"]', value: keep}
      - equal: {path: spec.names.shortNames, value: [kvc]}
      - exists: {path: 'spec.versions[0].subresources.scale'}
      - exists: {path: 'spec.versions[0].subresources.status'}
  - it: goes with the chart when that is wanted
    set: {crds.keep: false}
    asserts:
      - notExists: {path: metadata.annotations}
  - it: is left to others
    set: {crds.enabled: false}
    asserts:
      - hasDocuments: {count: 0}
