suite: rights
templates: [rbac.yaml]
release: {name: quorate, namespace: quorate-system}
tests:
  - it: spans all namespaces by default
    asserts:
      - hasDocuments: {count: 6}
      - equal: {path: kind, value: ClusterRole}
        documentIndex: 0
      - equal: {path: kind, value: ClusterRoleBinding}
        documentIndex: 1
      - equal: {path: 'subjects[0]', value: {kind: ServiceAccount, name: quorate-operator, namespace: quorate-system}}
        documentIndex: 1
  - it: lists every right, and these are all
    documentIndex: 0
    asserts:
      - equal:
          path: rules
          value:
            - {apiGroups: [quorate.dev], resources: [kvclusters, kvkeyspaces], verbs: [get, list, watch, patch]}
            - {apiGroups: [quorate.dev], resources: [kvclusters/status, kvkeyspaces/status], verbs: [get, update, patch]}
            - {apiGroups: [quorate.dev], resources: [kvclusters/finalizers, kvkeyspaces/finalizers], verbs: [update]}
            - {apiGroups: [apps], resources: [statefulsets], verbs: [get, list, watch, create, patch, delete]}
            - {apiGroups: [''], resources: [pods], verbs: [get, list, watch, patch, delete]}
            - {apiGroups: [""], resources: [pods/eviction], verbs: [create]}
            - {apiGroups: [''], resources: [persistentvolumeclaims], verbs: [get, list, watch, create, patch, delete]}
            - {apiGroups: [''], resources: [services, configmaps, serviceaccounts], verbs: [get, list, watch, create, patch, delete]}
            - {apiGroups: [''], resources: [secrets], verbs: [get, create, patch, delete]}
            - {apiGroups: [''], resources: [events], verbs: [list]}
            - {apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [get, list, watch, create, patch, delete]}
            - {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [get, list, watch, create, patch, delete]}
            - {apiGroups: [batch], resources: [cronjobs], verbs: [get, create, patch, delete]}
            - {apiGroups: [events.k8s.io], resources: [events], verbs: [create, patch]}
            - {apiGroups: [cert-manager.io], resources: [certificates], verbs: [get, create, patch, delete]}
  - it: keeps to the namespaces it is given
    set: {watchNamespaces: [a, b, a], rbac.clusterReads: false}
    asserts:
      - hasDocuments: {count: 6}
      - equal: {path: kind, value: Role}
        documentIndex: 0
      - equal: {path: metadata.namespace, value: a}
        documentIndex: 0
      - equal: {path: kind, value: RoleBinding}
        documentIndex: 1
      - equal: {path: 'subjects[0].namespace', value: quorate-system}
        documentIndex: 1
      - equal: {path: metadata.namespace, value: b}
        documentIndex: 2
      - equal: {path: kind, value: Role}
        documentIndex: 4
      - equal: {path: metadata.name, value: quorate-operator-lease}
        documentIndex: 4
  - it: reads across the cluster only what has no namespace
    set: {watchNamespaces: [a]}
    documentIndex: 2
    asserts:
      - equal: {path: metadata.name, value: quorate-operator-reads}
      - equal:
          path: rules
          value:
            - {apiGroups: [''], resources: [nodes], verbs: [get, list]}
            - {apiGroups: [''], resources: [persistentvolumes], verbs: [get]}
            - {apiGroups: [storage.k8s.io], resources: [storageclasses], verbs: [get]}
  - it: may touch only its own Lease
    documentIndex: 4
    asserts:
      - equal: {path: kind, value: Role}
      - equal: {path: metadata.namespace, value: quorate-system}
      - equal: {path: 'rules[1].resourceNames', value: [quorate-operator]}
      - equal: {path: 'rules[1].verbs', value: [get, update]}
  - it: needs no Lease without an election
    set: {leaderElection.enabled: false}
    asserts:
      - hasDocuments: {count: 4}
  - it: is left to others
    set: {rbac.create: false}
    asserts:
      - hasDocuments: {count: 0}
