# A cluster that schedule.yaml can back up: a place for the snapshot, and a certificate to fetch it.
apiVersion: quorate.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
  labels: {backup: demo}
spec:
  storage: {size: 1Gi}
  podMetadata:
    annotations: {backup.velero.io/backup-volumes: snapshot}
  extraVolumes:
    - mountPath: /snapshot
      volume: {name: snapshot, emptyDir: {}}
    - mountPath: /credentials
      readOnly: true
      volume: {name: credentials, secret: {secretName: demo-client-credentials}}
