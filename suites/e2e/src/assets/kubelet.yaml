apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
# The API server has no certificate for the kubelet; nobody else is in this network.
authentication:
  anonymous: {enabled: true}
  webhook: {enabled: false}
authorization: {mode: AlwaysAllow}
address: "{{NODE}}"
cgroupDriver: cgroupfs
cgroupRoot: /{{CGROUP}}
cgroupsPerQOS: true
clusterDNS: ["{{FIRST}}"]
clusterDomain: cluster.local
containerRuntimeEndpoint: unix://{{NODE_DIR}}/containerd/c.sock
enforceNodeAllocatable: []
evictionHard: {memory.available: 100Mi, nodefs.available: 1%, imagefs.available: 1%}
failCgroupV1: false
failSwapOn: false
imageMaximumGCAge: 0s
localStorageCapacityIsolation: false
maxPods: 200
podLogsDir: {{NODE_DIR}}/pods
registerWithTaints: []
resolvConf: ""
serializeImagePulls: false
staticPodPath: {{NODE_DIR}}/kubelet/manifests
# Mounted Secrets are looked at every few seconds, so that a change of certificates takes no minutes.
syncFrequency: 10s
volumePluginDir: {{NODE_DIR}}/kubelet/plugins
