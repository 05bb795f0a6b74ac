{{- if .Values.cluster.enabled }}
{{- $nodes := keys .Values.cluster.disks }}
{{- $slots := 0 }}
{{- range .Values.cluster.disks }}{{ $slots = max $slots (len .) }}{{ else }}{{ fail "set 'cluster.disks'" }}{{ end }}
apiVersion: v1
kind: ConfigMap
metadata: {name: cairn-disks}
data:
  {{- range $node, $disks := .Values.cluster.disks }}
  {{ quote $node }}: "{{ range $disks }}{{ .path }} {{ include "cairn.scalar" (.size | default "") }}\n{{ end }}"
  {{- end }}
---
# A pod runs all OSDs of a node, because the node is the unit that is drained and upgraded. Its container N has the node's disk N.
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: cairn-osd}
spec:
  selector: {matchLabels: {app: cairn-osd}}
  template:
    metadata:
      labels: {app: cairn-osd, cairn.storage/metrics: "true"}
      annotations: {cairn.storage/disks: {{ .Values.cluster.disks | toJson | sha256sum }}}
    spec:
      {{- include "cairn.hostPod" . | nindent 6 }}
      {{- include "cairn.onNodes" $nodes | nindent 6 }}
      automountServiceAccountToken: false
      containers:
        {{- range until (int $slots) }}
        - name: osd-{{ . }}
          {{- include "cairn.image" $ | nindent 10 }}
          command: [cairn-pod, osd, {{ quote . }}]
          env:
            {{- include "cairn.env" $ | nindent 12 }}
            {{- include "cairn.options" $ | nindent 12 }}
            - {name: ENCRYPT, value: "{{ eq (toString $.Values.cluster.encrypt) "true" }}"}
          ports: [{name: metrics-{{ . }}, containerPort: {{ add 9290 . }}}]
          resources: {{ toJson $.Values.cluster.osdResources }}
          securityContext: {privileged: true}
          readinessProbe: {exec: {command: [cairn-pod, probe-osd]}, timeoutSeconds: 60, periodSeconds: 5}
          livenessProbe: {exec: {command: [cairn-pod, probe-alive]}, timeoutSeconds: 10, periodSeconds: 30, failureThreshold: 20}
          volumeMounts:
            - {name: config, mountPath: /config}
            - {name: keys, mountPath: /keys}
            - {name: disks, mountPath: /disks}
            - {name: state, mountPath: /state}
            - {name: dev, mountPath: /dev}
            - {name: host, mountPath: /host, mountPropagation: HostToContainer}
        {{- end }}
      volumes:
        - {name: config, configMap: {name: cairn-cluster}}
        - {name: keys, secret: {secretName: cairn-host, defaultMode: 0400}}
        - {name: disks, configMap: {name: cairn-disks}}
        - {name: state, hostPath: {path: {{ .Values.cluster.stateDirectory }}, type: DirectoryOrCreate}}
        - {name: dev, hostPath: {path: /dev}}
        - {name: host, hostPath: {path: /}}
{{- if .Capabilities.APIVersions.Has "monitoring.coreos.com/v1" }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {name: cairn}
spec:
  selector: {matchLabels: {cairn.storage/metrics: "true"}}
  podMetricsEndpoints:
    - port: metrics
    {{- range until (int $slots) }}
    - port: metrics-{{ . }}
    {{- end }}
{{- end }}
{{- end }}
