apiVersion: apps/v1
kind: Deployment
metadata: {name: shown, annotations: {note: "two\nlines: yes", "on": "no", number: "1e3"}}
spec:
  selector: {matchLabels: {app: shown}}
  strategy: {rollingUpdate: {maxSurge: 1, maxUnavailable: 10%}}
  template:
    metadata: {labels: {app: shown}}
    spec:
      terminationGracePeriodSeconds: 0
      securityContext: {runAsUser: 0, runAsNonRoot: false}
      tolerations: [{key: a, operator: Exists, effect: NoExecute, tolerationSeconds: -1}]
      volumes: [{name: scratch, emptyDir: {sizeLimit: 1Mi}}, {name: map, configMap: {name: shown}}]
      containers:
        - name: idle
          image: localhost/pause:1
          imagePullPolicy: Never
          resources: {requests: {cpu: 1m, memory: 8Mi}}
          ports: [{name: http, containerPort: 80}]
          env: [{name: EMPTY}, {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]
          livenessProbe: {httpGet: {port: http}, initialDelaySeconds: 3600}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: shown}
data: {empty: "", text: " leading\n\ttab\n\n", "yes": "null", size: größe}
binaryData: {bytes: /wA=}
---
apiVersion: v1
kind: Secret
metadata: {name: shown}
stringData: {key: value, empty: ""}
---
apiVersion: v1
kind: Service
metadata: {name: shown}
spec: {type: NodePort, selector: {app: shown}, ports: [{port: 80, targetPort: http}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: shown}
spec:
  selector: {matchLabels: {app: set}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 64Mi}}}
  template:
    metadata: {labels: {app: set}}
    spec: {containers: [{name: idle, image: "localhost/pause:1", imagePullPolicy: Never}]}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: shown}
spec:
  schedule: "0 0 1 1 *"
  jobTemplate:
    spec: {template: {spec: {restartPolicy: Never, containers: [{name: a, image: a}]}}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: shown}
spec: {minAvailable: 0, selector: {}}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: shown}
spec: {podSelector: {}, ingress: [{}, {ports: [{port: 80, endPort: 90}]}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: shown}
spec:
  rules:
    - http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: shown, port: {number: 80}}}}]}
---
apiVersion: v1
kind: ResourceQuota
metadata: {name: shown}
spec: {hard: {pods: "1000"}}
