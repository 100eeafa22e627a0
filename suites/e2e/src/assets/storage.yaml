apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: standard
  annotations: {storageclass.kubernetes.io/is-default-class: "true"}
provisioner: e2e.quorate.dev
allowVolumeExpansion: true
reclaimPolicy: Delete
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: standard-late}
provisioner: e2e.quorate.dev
allowVolumeExpansion: true
reclaimPolicy: Delete
volumeBindingMode: WaitForFirstConsumer
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: fixed-size}
provisioner: e2e.quorate.dev
allowVolumeExpansion: false
reclaimPolicy: Delete
---
# Volumes that are full when they have the size that was asked for. They lie in memory: keep them small.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: sized}
provisioner: e2e.quorate.dev
parameters: {size: enforced}
allowVolumeExpansion: true
reclaimPolicy: Delete
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: retained}
provisioner: e2e.quorate.dev
reclaimPolicy: Retain
volumeBindingMode: WaitForFirstConsumer
