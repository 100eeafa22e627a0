# A cluster that stores the data of Kamaji's tenant control planes.
# See docs/integrations.md.
#
# Create the namespace and the root password, then apply this file:
#   export QUORATE_PASSWORD="$(openssl rand -hex 16)"
#   kubectl create namespace kamaji-store
#   kubectl -n kamaji-store create secret generic tenants-root --from-literal=password="$QUORATE_PASSWORD"
#   kubectl apply -f deploy/kamaji/datastore.yaml
#   kubectl -n kamaji-store wait kvc/tenants --for=condition=Ready --timeout=10m
#
# Before you create a tenant, grant the root role to the user of Kamaji's certificate:
#   kubectl quorate -n kamaji-store user add tenants.kamaji-store.client --no-password --user root
#   kubectl quorate -n kamaji-store user grant-role tenants.kamaji-store.client root --user root
apiVersion: quorate.dev/v1alpha1
kind: KvCluster
metadata:
  name: tenants
  namespace: kamaji-store
spec:
  replicas: 3
  storage:
    size: 8Gi
  # Authentication keeps each tenant inside its key prefix. Do not add `users` or `roles`: the
  # operator would delete the ones that Kamaji creates.
  auth:
    enabled: true
    rootSecretName: tenants-root
  # This Secret contains the client CA's private key. Restrict access to it.
  clientSecrets:
    - {name: tenants-kamaji, format: Kamaji}
---
apiVersion: kamaji.clastix.io/v1alpha1
kind: DataStore
metadata:
  # A TenantControlPlane selects this store with `spec.dataStore: quorate`.
  name: quorate
spec:
  driver: etcd
  # Host and port only. Kamaji rejects an endpoint that starts with https://.
  endpoints:
    - tenants-client.kamaji-store.svc:2379
  tlsConfig:
    certificateAuthority:
      certificate:
        secretReference: {namespace: kamaji-store, name: tenants-kamaji, keyPath: ca.crt}
      privateKey:
        secretReference: {namespace: kamaji-store, name: tenants-kamaji, keyPath: ca.key}
    clientCertificate:
      certificate:
        secretReference: {namespace: kamaji-store, name: tenants-kamaji, keyPath: tls.crt}
      privateKey:
        secretReference: {namespace: kamaji-store, name: tenants-kamaji, keyPath: tls.key}
