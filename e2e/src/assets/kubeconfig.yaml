apiVersion: v1
kind: Config
clusters:
- name: bench
  cluster:
    server: https://{{NODE}}:6443
    certificate-authority: {{RUN}}/certs/apiserver.crt
users:
- name: admin
  user: {token: "{{TOKEN}}"}
contexts:
- name: bench
  context: {cluster: bench, user: admin}
current-context: bench
