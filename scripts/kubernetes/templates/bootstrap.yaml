{{- if .Values.cluster.enabled }}
apiVersion: v1
kind: ServiceAccount
metadata: {name: cairn-bootstrap}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: cairn-bootstrap}
rules:
  - {apiGroups: [""], resources: [secrets, configmaps], verbs: [create]}
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [cairn-admin, cairn-host, cairn-controller, cairn-recovery-key, cairn-s3, cairn-web]
    verbs: [get]
  - {apiGroups: [""], resources: [secrets], resourceNames: [cairn-admin, cairn-web], verbs: [update]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [cairn-cluster], verbs: [get, update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: cairn-bootstrap}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: cairn-bootstrap}
subjects: [{kind: ServiceAccount, name: cairn-bootstrap, namespace: {{ .Release.Namespace }}}]
---
apiVersion: batch/v1
kind: Job
metadata: {name: cairn-bootstrap-{{ .Release.Revision }}}
spec:
  ttlSecondsAfterFinished: 86400
  template:
    spec:
      serviceAccountName: cairn-bootstrap
      restartPolicy: OnFailure
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      containers:
        - name: bootstrap
          {{- include "cairn.image" . | nindent 10 }}
          command: [cairn-pod, bootstrap]
          env:
            {{- include "cairn.env" . | nindent 12 }}
            - {name: NAMESPACE, value: {{ quote .Release.Namespace }}}
            - {name: CONTROLLER, value: {{ quote .Values.driver.controllerId }}}
            - {name: POOLS, value: {{ join " " .Values.driver.pools | quote }}}
            - {name: S3_POOL, value: "{{ if .Values.s3.enabled }}{{ .Values.s3.dataPool }}{{ end }}"}
            - {name: WEB, value: "{{ not (empty .Values.web.enabled) }}"}
            - {name: REPLICAS, value: {{ quote .Values.cluster.replicas }}}
            - {name: ENCRYPT, value: "{{ eq (toString .Values.cluster.encrypt) "true" }}"}
            - {name: MONITORS, value: "{{ range .Values.cluster.monitors }}{{ replace "." "-" .node }}={{ .address }} {{ end }}"}
            {{- include "cairn.options" . | nindent 12 }}
---
{{- if and (lookup "v1" "ConfigMap" .Release.Namespace "cairn-cluster") (lookup "v1" "Secret" .Release.Namespace "cairn-host") }}
{{- $unready := list }}
{{- range (lookup "v1" "Pod" .Release.Namespace "").items }}
{{- /* The pod of a node that is no longer listed has no successor for the upgrade to wait for. */}}
{{- if and (eq (dig "metadata" "labels" "app" "" .) "cairn-osd") (hasKey $.Values.cluster.disks (dig "spec" "nodeName" "" .)) }}
{{- $ready := false }}
{{- range dig "status" "conditions" list . }}{{ $ready = or $ready (and (eq .type "Ready") (eq .status "True")) }}{{ end }}
{{- if not $ready }}{{ $unready = append $unready .spec.nodeName }}{{ end }}
{{- end }}
{{- end }}
apiVersion: batch/v1
kind: Job
metadata:
  name: cairn-ok-to-upgrade
  annotations: {helm.sh/hook: pre-upgrade, helm.sh/hook-delete-policy: "before-hook-creation,hook-succeeded"}
spec:
  backoffLimit: 2
  ttlSecondsAfterFinished: 3600
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      containers:
        - name: check
          {{- include "cairn.image" . | nindent 10 }}
          command: [cairn-pod, ok-to-upgrade]
          {{- $disks := dict }}
          {{- range keys (dig "data" dict (lookup "v1" "ConfigMap" .Release.Namespace "cairn-disks")) .Values.cluster.disks }}
          {{- $_ := set $disks . (get $.Values.cluster.disks . | default list | len) }}
          {{- end }}
          args: [{{ toJson $disks | quote }}]
          env:
            - {name: MONITORS, value: "{{ range .Values.cluster.monitors }}{{ replace "." "-" .node }} {{ end }}"}
            {{- include "cairn.options" . | nindent 12 }}
            - {name: UNREADY_NODES, value: {{ join " " $unready | quote }}}
          volumeMounts: [{name: config, mountPath: /config}, {name: keys, mountPath: /keys}]
      volumes: [{name: config, configMap: {name: cairn-cluster}}, {name: keys, secret: {secretName: cairn-host}}]
---
{{- end }}
# For 'kubectl exec deploy/cairn-tools -- cairn status'.
apiVersion: apps/v1
kind: Deployment
metadata: {name: cairn-tools}
spec:
  selector: {matchLabels: {app: cairn-tools}}
  template:
    metadata: {labels: {app: cairn-tools}}
    spec:
      automountServiceAccountToken: false
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      containers:
        - name: tools
          {{- include "cairn.image" . | nindent 10 }}
          command: [cairn-pod, idle]
          volumeMounts: [{name: config, mountPath: /config}, {name: keys, mountPath: /keys}]
      volumes:
        - {name: config, configMap: {name: cairn-cluster}}
        - name: keys
          secret:
            secretName: cairn-admin
            items: [{key: client.admin.crt, path: client.admin.crt}, {key: client.admin.key, path: client.admin.key}]
{{- end }}
