{{- /*
'kubectl drain' leaves the daemons running, but must not succeed unless their node may be shut down. Each node therefore has two pods that
do nothing and share one disruption budget: a guard, which the drain has to evict, and one that is ready while the node is ok to stop.
*/}}
{{- if .Values.cluster.enabled }}
{{- $nodes := keys .Values.cluster.disks }}
{{- range .Values.cluster.monitors }}{{ $nodes = append $nodes .node }}{{ end }}
{{- $nodes = uniq $nodes }}
{{- range $nodes }}
{{- if and (lookup "v1" "Namespace" "" "kube-system") (not (lookup "v1" "Node" "" .)) }}
{{- fail (printf "'cluster' lists the node '%s', which does not exist" .) }}
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata: {name: cairn-guard-{{ . }}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: cairn-guard, cairn.storage/node: {{ sha1sum . | quote }}}}
  template:
    metadata: {labels: {app: cairn-guard, cairn.storage/node: {{ sha1sum . | quote }}, cairn.storage/budget: drain}}
    spec:
      {{- include "cairn.hostPod" $ | nindent 6 }}
      {{- include "cairn.onNodes" (list .) | nindent 6 }}
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 1
      containers:
        - name: guard
          {{- include "cairn.image" $ | nindent 10 }}
          command: [sleep, infinity]
---
{{- end }}
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: cairn-ok-to-stop}
spec:
  selector: {matchLabels: {app: cairn-ok-to-stop}}
  updateStrategy: {rollingUpdate: {maxUnavailable: 100%}}
  template:
    metadata: {labels: {app: cairn-ok-to-stop, cairn.storage/budget: drain}}
    spec:
      {{- include "cairn.hostPod" . | nindent 6 }}
      {{- include "cairn.onNodes" $nodes | nindent 6 }}
      automountServiceAccountToken: false
      containers:
        - name: check
          {{- include "cairn.image" . | nindent 10 }}
          command: [cairn-pod, idle]
          env: {{- include "cairn.env" . | nindent 12 }}
          readinessProbe: {exec: {command: [cairn-pod, ok-to-stop]}, timeoutSeconds: 20, failureThreshold: 1}
          volumeMounts: [{name: config, mountPath: /config}, {name: keys, mountPath: /keys}]
      volumes: [{name: config, configMap: {name: cairn-cluster}}, {name: keys, secret: {secretName: cairn-host}}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: cairn}
spec:
  minAvailable: {{ sub (mul 2 (len $nodes)) 1 }}
  selector: {matchLabels: {cairn.storage/budget: drain}}
{{- end }}
