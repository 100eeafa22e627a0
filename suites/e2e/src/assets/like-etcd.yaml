apiVersion: v1
kind: Pod
metadata:
  name: like-etcd
spec:
  automountServiceAccountToken: false
  enableServiceLinks: false
  terminationGracePeriodSeconds: 5
  securityContext:
    runAsNonRoot: true
    seccompProfile: {type: RuntimeDefault}
  containers:
  # Like the words after the image's name in `docker run`, `args` are appended to the entrypoint.
  - name: guide
    image: {{IMAGE}}
    imagePullPolicy: Never
    args: [/usr/local/bin/etcd, --data-dir=/etcd-data, --name, node1,
      --initial-advertise-peer-urls, "http://127.0.0.1:2380", --listen-peer-urls, "http://0.0.0.0:2380",
      --advertise-client-urls, "http://127.0.0.1:2379", --listen-client-urls, "http://0.0.0.0:2379",
      --initial-cluster, "node1=http://127.0.0.1:2380"]
    readinessProbe:
      exec: {command: [quorate, endpoint-health]}
      periodSeconds: 1
      timeoutSeconds: 10
    securityContext:
      allowPrivilegeEscalation: false
      capabilities: {drop: [ALL]}
  - name: variables
    image: {{IMAGE}}
    imagePullPolicy: Never
    env:
    - {name: ETCD_LISTEN_CLIENT_URLS, value: "http://0.0.0.0:12379"}
    - {name: ETCD_ADVERTISE_CLIENT_URLS, value: "http://127.0.0.1:12379"}
    - {name: ETCD_LISTEN_PEER_URLS, value: "http://127.0.0.1:12380"}
    readinessProbe:
      httpGet: {path: /readyz, port: 12379}
      periodSeconds: 1
    securityContext:
      allowPrivilegeEscalation: false
      capabilities: {drop: [ALL]}
