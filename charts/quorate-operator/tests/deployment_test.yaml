suite: deployment
templates: [deployment.yaml]
release: {name: quorate, namespace: quorate-system}
tests:
  - it: runs one operator of the chart's version by default
    asserts:
      - hasDocuments: {count: 1}
      - equal: {path: metadata.name, value: quorate-operator}
      - equal: {path: metadata.namespace, value: quorate-system}
      - equal: {path: spec.replicas, value: 1}
      - equal: {path: spec.strategy.type, value: Recreate}
      - matchRegex: {path: 'spec.template.spec.containers[0].image', pattern: '^quorate/quorate:\d+\.\d+\.\d+$'}
  - it: passes exactly these arguments by default
    asserts:
      - equal:
          path: spec.template.spec.containers[0].args
          value:
            - operator
            - run
            - --listen=0.0.0.0:8080
            - --leader-elect=true
            - --lease-name=quorate-operator
            - --log-level=info
            - --log-format=json
            - --max-concurrent-reconciles=8
  - it: passes what is set
    set:
      watchNamespaces: [a, b]
      watchSelector: tier=gold
      clusterDomain: k8s.example
      extraArgs: [--x=y]
      logLevel: debug
      logFormat: text
      leaderElection.enabled: false
      maxConcurrentReconciles: 3
    asserts:
      - equal:
          path: spec.template.spec.containers[0].args
          value:
            - operator
            - run
            - --listen=0.0.0.0:8080
            - --leader-elect=false
            - --lease-name=quorate-operator
            - --log-level=debug
            - --log-format=text
            - --max-concurrent-reconciles=3
            - --watch-namespaces=a,b
            - --watch-selector=tier=gold
            - --cluster-domain=k8s.example
            - --x=y
  - it: fits a namespace that enforces the restricted profile
    asserts:
      - equal: {path: spec.template.spec.securityContext.runAsNonRoot, value: true}
      - equal: {path: spec.template.spec.securityContext.runAsUser, value: 65532}
      - equal: {path: spec.template.spec.securityContext.seccompProfile.type, value: RuntimeDefault}
      - equal: {path: 'spec.template.spec.containers[0].securityContext.allowPrivilegeEscalation', value: false}
      - equal: {path: 'spec.template.spec.containers[0].securityContext.readOnlyRootFilesystem', value: true}
      - equal: {path: 'spec.template.spec.containers[0].securityContext.capabilities.drop', value: [ALL]}
      - notExists: {path: spec.template.spec.hostNetwork}
      - notExists: {path: spec.template.spec.volumes}
  - it: is probed and bounded
    asserts:
      - equal: {path: 'spec.template.spec.containers[0].livenessProbe.httpGet.path', value: /healthz}
      - equal: {path: 'spec.template.spec.containers[0].readinessProbe.httpGet.path', value: /readyz}
      - exists: {path: 'spec.template.spec.containers[0].resources.limits.memory'}
      - exists: {path: 'spec.template.spec.containers[0].resources.requests.cpu'}
  - it: knows its own name and namespace
    asserts:
      - contains:
          path: spec.template.spec.containers[0].env
          content: {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
      - contains:
          path: spec.template.spec.containers[0].env
          content: {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
  - it: prefers a digest to a tag
    set:
      image.tag: latest
      image.digest: sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
    asserts:
      - equal:
          path: spec.template.spec.containers[0].image
          value: quorate/quorate@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
  - it: takes a tag
    set: {image.tag: v9, image.repository: registry.example/q}
    asserts:
      - equal: {path: 'spec.template.spec.containers[0].image', value: 'registry.example/q:v9'}
  - it: selects its pods by labels that never change
    chart: {version: 9.9.9, appVersion: 9.9.9}
    asserts:
      - equal:
          path: spec.selector.matchLabels
          value:
            app.kubernetes.io/name: quorate-operator
            app.kubernetes.io/instance: quorate
            app.kubernetes.io/component: operator
      - isSubset:
          path: spec.template.metadata.labels
          content:
            app.kubernetes.io/name: quorate-operator
            app.kubernetes.io/instance: quorate
            app.kubernetes.io/component: operator
  - it: carries every recommended label
    asserts:
      - isSubset:
          path: metadata.labels
          content:
            app.kubernetes.io/name: quorate-operator
            app.kubernetes.io/instance: quorate
            app.kubernetes.io/component: operator
            app.kubernetes.io/part-of: quorate
            app.kubernetes.io/managed-by: Helm
      - exists: {path: 'metadata.labels["app.kubernetes.io/version"]'}
      - exists: {path: 'metadata.labels["helm.sh/chart"]'}
  - it: leaves a dead node at once
    asserts:
      - equal:
          path: spec.template.spec.tolerations
          value:
            - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 0}
            - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 0}
  - it: keeps the labels that the members' NetworkPolicy admits under another name
    set: {nameOverride: other}
    asserts:
      - isSubset:
          path: spec.template.metadata.labels
          content: {app.kubernetes.io/part-of: quorate, app.kubernetes.io/component: operator}
  - it: goes where it is sent
    set:
      nodeSelector: {disk: ssd}
      tolerations: [{key: dedicated, operator: Exists}]
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms: [{matchExpressions: [{key: zone, operator: In, values: [a]}]}]
      topologySpreadConstraints: [{maxSkew: 1, topologyKey: zone, whenUnsatisfiable: ScheduleAnyway}]
      priorityClassName: system-cluster-critical
      imagePullSecrets: [{name: registry}]
      podLabels: {team: kv}
      podAnnotations: {note: x}
      extraEnv: [{name: HTTPS_PROXY, value: 'http://proxy'}]
      terminationGracePeriodSeconds: 45
    asserts:
      - equal: {path: spec.template.spec.nodeSelector, value: {disk: ssd}}
      - equal: {path: 'spec.template.spec.tolerations[0].key', value: dedicated}
      - exists: {path: spec.template.spec.affinity.nodeAffinity}
      - equal: {path: 'spec.template.spec.topologySpreadConstraints[0].topologyKey', value: zone}
      - equal: {path: spec.template.spec.priorityClassName, value: system-cluster-critical}
      - equal: {path: spec.template.spec.imagePullSecrets, value: [{name: registry}]}
      - equal: {path: spec.template.metadata.labels.team, value: kv}
      - equal: {path: spec.template.metadata.annotations.note, value: x}
      - contains: {path: 'spec.template.spec.containers[0].env', content: {name: HTTPS_PROXY, value: 'http://proxy'}}
      - equal: {path: spec.template.spec.terminationGracePeriodSeconds, value: 45}
  - it: refuses two operators without a Lease
    set: {replicas: 2, leaderElection.enabled: false}
    asserts:
      - failedTemplate: {errorPattern: replicas above 1 need leaderElection.enabled}
  - it: refuses to monitor a Service that is not there
    set: {metrics.service.enabled: false, metrics.serviceMonitor.enabled: true}
    asserts:
      - failedTemplate: {errorPattern: metrics.serviceMonitor.enabled needs metrics.service.enabled}
  - it: says whose Deployment is there, whose selector cannot change
    kubernetesProvider: &there
      scheme:
        apps/v1/Deployment:
          gvr: {group: apps, version: v1, resource: deployments}
          namespaced: true
      objects:
        - apiVersion: apps/v1
          kind: Deployment
          metadata: {name: quorate-operator, namespace: quorate-system}
          spec: {selector: {matchLabels: {app.kubernetes.io/instance: other}}}
    asserts:
      - failedTemplate: {errorPattern: 'Deployment quorate-operator is of release other: use that release name'}
  - it: changes a Deployment of its own
    release: {name: other, namespace: quorate-system}
    set: {fullnameOverride: quorate-operator}
    kubernetesProvider: *there
    asserts:
      - equal: {path: metadata.name, value: quorate-operator}
  - it: does not repeat a release name that holds the chart's
    release: {name: my-quorate-operator}
    asserts:
      - equal: {path: metadata.name, value: my-quorate-operator}
  - it: combines other release names with the chart's
    release: {name: prod}
    asserts:
      - equal: {path: metadata.name, value: prod-quorate-operator}
  - it: takes names as they are given
    set: {fullnameOverride: other, serviceAccount.name: account}
    asserts:
      - equal: {path: metadata.name, value: other}
      - equal: {path: spec.template.spec.serviceAccountName, value: account}
  - it: uses the default account when it creates none
    set: {serviceAccount.create: false}
    asserts:
      - equal: {path: spec.template.spec.serviceAccountName, value: default}
