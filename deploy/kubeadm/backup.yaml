# Saves a snapshot of a kubeadm control plane to a node every hour. Both `quorate snapshot restore`
# and `etcdutl snapshot restore` accept the file. It is replaced only by a complete one, so copy it
# off the node to keep older ones. See docs/kubeadm.md.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: etcd-backup
  namespace: kube-system
spec:
  schedule: "0 * * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      template:
        spec:
          hostNetwork: true
          restartPolicy: OnFailure
          automountServiceAccountToken: false
          nodeSelector:
            node-role.kubernetes.io/control-plane: ""
          tolerations:
            - {key: node-role.kubernetes.io/control-plane, effect: NoSchedule}
          containers:
            - name: backup
              image: quorate/quorate:0.4.0
              args:
                - snapshot
                - export
                - --format=etcd
                - /backup/etcd.db
                - --endpoints=https://127.0.0.1:2379
                - --cacert=/pki/ca.crt
                - --cert=/pki/healthcheck-client.crt
                - --key=/pki/healthcheck-client.key
              securityContext:
                runAsUser: 0
                allowPrivilegeEscalation: false
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: pki, mountPath: /pki, readOnly: true}
                - {name: backup, mountPath: /backup}
          volumes:
            - name: pki
              hostPath: {path: /etc/kubernetes/pki/etcd, type: Directory}
            - name: backup
              hostPath: {path: /var/backups/etcd, type: DirectoryOrCreate}
