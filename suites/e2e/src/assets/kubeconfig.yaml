apiVersion: v1
kind: Config
clusters:
- name: e2e
  cluster:
    server: https://{{API}}:6443
    certificate-authority: {{RUN}}/certs/apiserver.crt
users:
- name: admin
  user: {token: "{{TOKEN}}"}
contexts:
- name: e2e
  context: {cluster: e2e, user: admin}
current-context: e2e
