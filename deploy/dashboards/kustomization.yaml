# The dashboards as ConfigMaps that Grafana's sidecar finds by their label.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
configMapGenerator:
  - name: quorate-dashboards
    files:
      - quorate-cluster.json
      - quorate-fleet.json
      - quorate-operator.json
generatorOptions:
  disableNameSuffixHash: true
  labels:
    grafana_dashboard: "1"
  annotations:
    grafana_folder: Quorate
