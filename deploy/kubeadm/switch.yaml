# A static pod that runs Quorate next to kubeadm's etcd during a live switch. It uses etcd's
# certificates. Replace the words between @ signs as docs/kubeadm.md describes.
# Add the limits that you have added to etcd's flags, such as --quota-backend-bytes.
apiVersion: v1
kind: Pod
metadata:
  name: quorate
  namespace: kube-system
spec:
  hostNetwork: true
  priorityClassName: system-node-critical
  containers:
    - name: quorate
      image: quorate/quorate:0.4.0
      command:
        - etcd
        - --name=@NAME@
        - --data-dir=/var/lib/quorate
        - --listen-client-urls=https://127.0.0.1:2479,https://@ADDRESS@:2479
        - --advertise-client-urls=https://@ADDRESS@:2479
        - --listen-peer-urls=https://@ADDRESS@:2480
        - --initial-advertise-peer-urls=https://@ADDRESS@:2480
        - --initial-cluster=@CLUSTER@
        - --initial-cluster-state=@STATE@
        - --listen-metrics-urls=http://127.0.0.1:2482
        - --watch-progress-notify-interval=5s
        - --cert-file=/pki/server.crt
        - --key-file=/pki/server.key
        - --trusted-ca-file=/pki/ca.crt
        - --client-cert-auth
        - --peer-cert-file=/pki/peer.crt
        - --peer-key-file=/pki/peer.key
        - --peer-trusted-ca-file=/pki/ca.crt
        - --peer-client-cert-auth
        - --listen-admin=127.0.0.1:2481
        - --admin-cert-file=/pki/server.crt
        - --admin-key-file=/pki/server.key
        - --admin-trusted-ca-file=/pki/ca.crt
        - --admin-cert-allowed-cn=kube-etcd-healthcheck-client
        - --switch-from=@ETCD@
        - --switch-cacert=/pki/ca.crt
        - --switch-cert=/pki/healthcheck-client.crt
        - --switch-key=/pki/healthcheck-client.key
      readinessProbe:
        httpGet: {host: 127.0.0.1, port: 2482, path: /readyz}
      # Only root can read the keys that kubeadm creates.
      securityContext:
        runAsUser: 0
        runAsGroup: 0
      volumeMounts:
        - {name: pki, mountPath: /pki, readOnly: true}
        - {name: data, mountPath: /var/lib/quorate}
  volumes:
    - name: pki
      hostPath: {path: /etc/kubernetes/pki/etcd, type: Directory}
    - name: data
      hostPath: {path: /var/lib/quorate, type: DirectoryOrCreate}
