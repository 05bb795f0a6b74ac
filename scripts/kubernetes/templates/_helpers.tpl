{{- define "cairn.image" -}}
image: {{ required "set 'image' to the image that 'scripts/package image' has built" .Values.image | quote }}
{{- end }}

{{- define "cairn.env" -}}
- {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
- {name: ADDRESS, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
- {name: DRIVER, value: {{ .Values.driver.name | quote }}}
- {name: PREFIX, value: {{ .Values.driver.nodePrefix | quote }}}
{{- end }}

{{/* The part of a pod's specification that all daemons on nodes share. Volumes must not depend on the pod network or be evicted first. */}}
{{- define "cairn.hostPod" -}}
hostNetwork: true
priorityClassName: system-node-critical
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
{{- end }}

{{/* Places pods on a list of nodes. */}}
{{- define "cairn.onNodes" -}}
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms:
        {{- range sortAlpha . }}
        - matchFields: [{key: metadata.name, operator: In, values: [{{ quote . }}]}]
        {{- end }}
{{- end }}

{{- define "cairn.hasSnapshots" }}{{ if .Capabilities.APIVersions.Has "snapshot.storage.k8s.io/v1" }}yes{{ end }}{{ end }}
{{- define "cairn.hasGroupSnapshots" }}{{ if .Capabilities.APIVersions.Has "groupsnapshot.storage.k8s.io/v1beta2" }}yes{{ end }}{{ end }}

{{/* Helm would print a large number with an exponent. */}}
{{- define "cairn.scalar" }}{{ if kindIs "float64" . }}{{ toJson . }}{{ else }}{{ . }}{{ end }}{{ end }}

{{- define "cairn.options" -}}
{{- range keys .Values.cluster.options }}
{{- if regexMatch "^(tls_dir|mon_host|crush_location|.*_data|.*_addr|osd_luks_.*|osd_store_(block|db|size|separate_files))$" . }}
{{- fail (printf "the chart sets '%s' itself; remove it from 'cluster.options'" .) }}
{{- end }}
{{- end -}}
- {name: OPTIONS, value: "{{ range $name, $value := .Values.cluster.options }}{{ $name }} = {{ include "cairn.scalar" $value }}\n{{ end }}"}
{{- end }}
