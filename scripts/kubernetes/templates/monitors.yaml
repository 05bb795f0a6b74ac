{{- if .Values.cluster.enabled }}
{{- $nodes := list }}
{{- range .Values.cluster.monitors }}{{ $nodes = append $nodes .node }}{{ else }}{{ fail "set 'cluster.monitors'" }}{{ end }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: cairn-mon}
spec:
  serviceName: cairn-metrics
  replicas: {{ len $nodes }}
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector: {matchLabels: {app: cairn-mon}}
  template:
    metadata:
      labels: {app: cairn-mon, cairn.storage/metrics: "true"}
      annotations: {cairn.storage/options: {{ toJson .Values.cluster.options | sha256sum }}}
    spec:
      {{- include "cairn.hostPod" . | nindent 6 }}
      {{- include "cairn.onNodes" (dict "nodes" $nodes "app" "cairn-mon") | nindent 6 }}
      automountServiceAccountToken: false
      containers:
        - name: mon
          {{- include "cairn.image" . | nindent 10 }}
          command: [cairn-pod, mon]
          env: {{- include "cairn.env" . | nindent 12 }}
          ports: [{name: metrics, containerPort: 9283}]
          resources: {{ toJson .Values.cluster.monResources }}
          readinessProbe: {exec: {command: [cairn-pod, probe-mon]}, timeoutSeconds: 10, periodSeconds: 5}
          livenessProbe: {exec: {command: [cairn-pod, probe-alive]}, timeoutSeconds: 10, periodSeconds: 30, failureThreshold: 10}
          volumeMounts:
            - {name: config, mountPath: /config}
            - {name: keys, mountPath: /keys}
            - {name: state, mountPath: /state}
      volumes:
        - {name: config, configMap: {name: cairn-cluster}}
        - name: keys
          projected:
            defaultMode: 0400
            sources: [{secret: {name: cairn-host}}, {secret: {name: cairn-admin, items: [{key: ca.key, path: ca.key}]}}]
        - {name: state, hostPath: {path: {{ .Values.cluster.stateDirectory }}, type: DirectoryOrCreate}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: cairn-mon}
spec:
  minAvailable: {{ max (sub (len $nodes) 1) (add (div (len $nodes) 2) 1) }}
  selector: {matchLabels: {app: cairn-mon}}
---
apiVersion: v1
kind: Service
metadata: {name: cairn-metrics}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {cairn.storage/metrics: "true"}
  ports: [{name: metrics, port: 9283, targetPort: metrics}]
{{- end }}
