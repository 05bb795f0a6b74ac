{{- if .Values.cluster.enabled }}
{{- $nodes := list }}
{{- range .Values.cluster.monitors }}{{ $nodes = append $nodes .node }}{{ else }}{{ fail "set 'cluster.monitors'" }}{{ end }}
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: cairn-mon}
spec:
  minReadySeconds: 5
  selector: {matchLabels: {app: cairn-mon}}
  template:
    metadata:
      labels: {app: cairn-mon, cairn.storage/metrics: "true"}
      annotations: {cairn.storage/monitors: {{ .Values.cluster.monitors | toJson | sha256sum }}}
    spec:
      {{- include "cairn.hostPod" . | nindent 6 }}
      {{- include "cairn.onNodes" $nodes | nindent 6 }}
      automountServiceAccountToken: false
      containers:
        - name: mon
          {{- include "cairn.image" . | nindent 10 }}
          command: [cairn-pod, mon]
          env:
            {{- include "cairn.env" . | nindent 12 }}
            {{- include "cairn.options" . | nindent 12 }}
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
            sources: [{secret: {name: cairn-host}}, {secret: {name: cairn-admin}}]
        - {name: state, hostPath: {path: {{ .Values.cluster.stateDirectory }}, type: DirectoryOrCreate}}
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
