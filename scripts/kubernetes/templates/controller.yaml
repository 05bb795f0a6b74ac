{{- $role := printf "%s-controller" .Values.driver.name }}
apiVersion: v1
kind: ServiceAccount
metadata: {name: cairn-controller}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: {{ $role }}}
rules:
  - {apiGroups: [""], resources: [persistentvolumes], verbs: [get, list, watch, create, patch, delete]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get, list, watch, update]}
  - {apiGroups: [""], resources: [persistentvolumeclaims/status], verbs: [patch]}
  - {apiGroups: [""], resources: [nodes], verbs: [get, list, watch]}
  - {apiGroups: [""], resources: [events], verbs: [list, watch, create, update, patch]}
  - {apiGroups: [storage.k8s.io], resources: [storageclasses, csinodes, volumeattributesclasses], verbs: [get, list, watch]}
  - {apiGroups: [storage.k8s.io], resources: [volumeattachments, volumeattachments/status], verbs: [get, list, watch, patch]}
  - {apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshots, volumesnapshotclasses], verbs: [get, list, watch]}
  - apiGroups: [snapshot.storage.k8s.io, groupsnapshot.storage.k8s.io]
    resources: [volumesnapshotcontents, volumesnapshotcontents/status, volumegroupsnapshotcontents, volumegroupsnapshotcontents/status]
    verbs: [get, list, watch, update, patch]
  - {apiGroups: [groupsnapshot.storage.k8s.io], resources: [volumegroupsnapshotclasses], verbs: [get, list, watch]}
  - {apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests], verbs: [list]}
  - {apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests/approval, certificatesigningrequests/status], verbs: [update]}
  - {apiGroups: [certificates.k8s.io], resources: [signers], resourceNames: [{{ .Values.driver.name }}/node], verbs: [approve, sign]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: {{ $role }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $role }}}
subjects: [{kind: ServiceAccount, name: cairn-controller, namespace: {{ .Release.Namespace }}}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: cairn-controller}
rules: [{apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, list, watch, create, update]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: cairn-controller}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: cairn-controller}
subjects: [{kind: ServiceAccount, name: cairn-controller, namespace: {{ .Release.Namespace }}}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: cairn-controller}
spec:
  replicas: {{ .Values.driver.controllerReplicas }}
  selector: {matchLabels: {app: cairn-controller}}
  template:
    metadata: {labels: {app: cairn-controller}}
    spec:
      serviceAccountName: cairn-controller
      priorityClassName: system-cluster-critical
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      securityContext: {runAsUser: 64047, runAsGroup: 64047, fsGroup: 64047}
      # The controller has to fence a dead node, so its replicas must not all be on that node.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: cairn-controller}}}
      containers:
        - name: controller
          {{- include "cairn.image" . | nindent 10 }}
          command:
            - cairn-pod
            - controller
            - --socket=/csi/csi.sock
            - --id={{ .Values.driver.controllerId }}
            - --name={{ .Values.driver.name }}
            - --trash-retention={{ .Values.driver.trashRetention }}
            - --node-prefix={{ .Values.driver.nodePrefix }}
            - --node-account=system:serviceaccount:{{ .Release.Namespace }}:cairn-node
            {{- range .Values.driver.pools }}
            - --pool={{ . }}
            {{- end }}
          readinessProbe: {exec: {command: [cairn-pod, probe-csi, /csi/csi.sock]}, timeoutSeconds: 10}
          livenessProbe: {exec: {command: [cairn-pod, probe-csi, /csi/csi.sock]}, timeoutSeconds: 10, periodSeconds: 30}
          volumeMounts:
            - {name: csi, mountPath: /csi}
            - {name: config, mountPath: /config}
            - {name: keys, mountPath: /keys}
            - {name: state, mountPath: /state}
        {{- if .Values.sidecars.enabled }}
        {{- $sidecars := dict "provisioner" (list "--extra-create-metadata") "attacher" list }}
        {{- $_ := set $sidecars "resizer" (list "--handle-volume-inuse-error=false") }}
        {{- if include "cairn.hasSnapshots" . }}
        {{- $gate := printf "--feature-gates=CSIVolumeGroupSnapshot=%t" (eq (include "cairn.hasGroupSnapshots" .) "yes") }}
        {{- $_ = set $sidecars "snapshotter" (list $gate) }}
        {{- end }}
        {{- $registry := required "set 'sidecars.registry' to the registry of the CSI sidecars" .Values.sidecars.registry }}
        {{- range $name, $arguments := $sidecars }}
        - name: {{ $name }}
          image: {{ $registry }}/{{ get $.Values.sidecars $name }}
          args: {{ concat (list "--csi-address=/csi/csi.sock" "--leader-election" "--timeout=120s") $arguments | toJson }}
          volumeMounts: [{name: csi, mountPath: /csi}]
        {{- end }}
        {{- end }}
      volumes:
        - {name: csi, emptyDir: {}}
        - {name: config, configMap: {name: cairn-cluster}}
        - {name: keys, secret: {secretName: cairn-controller}}
        - {name: state, emptyDir: {medium: Memory}}
