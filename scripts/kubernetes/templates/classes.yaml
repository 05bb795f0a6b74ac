apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: {{ .Values.driver.name }}}
spec: {attachRequired: true, podInfoOnMount: false, fsGroupPolicy: File}
{{- with .Values.storageClass }}
{{- if .name }}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: {{ .name }}
  annotations: {storageclass.kubernetes.io/is-default-class: {{ quote .default }}}
provisioner: {{ $.Values.driver.name }}
parameters: {csi.storage.k8s.io/fstype: {{ .fsType }}}
reclaimPolicy: {{ .reclaimPolicy }}
allowVolumeExpansion: true
{{- if include "cairn.hasSnapshots" $ }}
---
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshotClass
metadata: {name: {{ .name }}}
driver: {{ $.Values.driver.name }}
deletionPolicy: {{ .reclaimPolicy }}
{{- end }}
{{- if include "cairn.hasGroupSnapshots" $ }}
---
apiVersion: groupsnapshot.storage.k8s.io/v1beta2
kind: VolumeGroupSnapshotClass
metadata: {name: {{ .name }}}
driver: {{ $.Values.driver.name }}
deletionPolicy: {{ .reclaimPolicy }}
{{- end }}
{{- end }}
{{- end }}
