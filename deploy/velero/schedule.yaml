# Every night one member saves a snapshot, and Velero keeps that file and the KvCluster.
# The members' own volumes are left out: copies of them from different moments are no cluster.
apiVersion: velero.io/v1
kind: Schedule
metadata:
  name: demo
  namespace: velero
spec:
  schedule: "0 3 * * *"
  template:
    includedNamespaces: [default]
    includedResources: [kvclusters.quorate.dev, pods]
    excludedResources: [persistentvolumeclaims, persistentvolumes]
    orLabelSelectors:
      - matchLabels: {backup: demo}
      - matchLabels: {statefulset.kubernetes.io/pod-name: demo-0}
    snapshotVolumes: false
    hooks:
      resources:
        - name: snapshot
          pre:
            - exec:
                container: quorate
                onError: Fail
                timeout: 30m
                command:
                  - quorate
                  - snapshot
                  - save
                  - /snapshot/demo.db
                  - --endpoints=https://localhost:2379
                  - --cacert=/credentials/ca.crt
                  - --cert=/credentials/tls.crt
                  - --key=/credentials/tls.key
