# Makes kubeadm's etcd pod run Quorate. Apply it with `kubectl patch --local`, or pass this
# directory to kubeadm's --patches. See docs/kubeadm.md.
spec:
  containers:
    - name: etcd
      image: quorate/quorate:0.4.0
      # On the first node, kubeadm's flags would start an empty cluster if the data were lost.
      args: [--initial-cluster-state=existing]
      # Only root can read the keys and the data directory that kubeadm creates.
      securityContext:
        runAsUser: 0
        runAsGroup: 0
