apiVersion: v1
kind: Pod
metadata:
  name: member
spec:
  automountServiceAccountToken: false
  enableServiceLinks: false
  terminationGracePeriodSeconds: 5
  securityContext:
    runAsNonRoot: true
    fsGroup: 65532
    seccompProfile: {type: RuntimeDefault}
  containers:
  - name: node
    image: {{IMAGE}}
    imagePullPolicy: Never
    args:
    - node
    - --name=member
    - --data-dir=/data/member
    - --listen-client-urls=http://0.0.0.0:2379
    - --advertise-client-urls=http://127.0.0.1:2379
    - --listen-peer-urls=http://127.0.0.1:2380
    - --initial-advertise-peer-urls=http://127.0.0.1:2380
    - --initial-cluster=member=http://127.0.0.1:2380
    readinessProbe:
      httpGet: {path: /readyz, port: 2379}
      periodSeconds: 1
    securityContext:
      allowPrivilegeEscalation: false
      capabilities: {drop: [ALL]}
      readOnlyRootFilesystem: true
    volumeMounts:
    - {name: data, mountPath: /data}
  volumes:
  - name: data
    {{VOLUME}}
