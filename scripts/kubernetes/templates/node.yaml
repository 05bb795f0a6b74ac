{{- $kubelet := .Values.driver.kubeletDirectory }}
{{- $socket := printf "%s/plugins/%s/csi.sock" $kubelet .Values.driver.name }}
apiVersion: v1
kind: ServiceAccount
metadata: {name: cairn-node}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: {{ .Values.driver.name }}-node}
rules: [{apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests], verbs: [create, get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: {{ .Values.driver.name }}-node}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ .Values.driver.name }}-node}
subjects: [{kind: ServiceAccount, name: cairn-node, namespace: {{ .Release.Namespace }}}]
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: cairn-node}
spec:
  selector: {matchLabels: {app: cairn-node}}
  template:
    metadata: {labels: {app: cairn-node}}
    spec:
      {{- include "cairn.hostPod" . | nindent 6 }}
      serviceAccountName: cairn-node
      nodeSelector: {{ toJson .Values.driver.nodeSelector }}
      tolerations: {{ toJson .Values.driver.tolerations }}
      containers:
        - name: node
          {{- include "cairn.image" . | nindent 10 }}
          {{- if .Values.nbd.hostService }}
          command: [sh, -c, 'exec cairn-csi node --conf /state/cairn.conf --id "${NODE%%.*}" --name "$DRIVER" "$@"', sh]
          {{- else }}
          command: [cairn-pod, node]
          {{- end }}
          args: [--socket={{ $socket }}, --registry={{ $kubelet }}/plugins_registry]
          env: {{- include "cairn.env" . | nindent 12 }}
          securityContext: {privileged: true}
          startupProbe: {exec: {command: [cairn-pod, probe-csi, {{ $socket }}]}, timeoutSeconds: 10, periodSeconds: 5, failureThreshold: 60}
          livenessProbe: {exec: {command: [cairn-pod, probe-csi, {{ $socket }}]}, timeoutSeconds: 10, periodSeconds: 30}
          volumeMounts:
            - {name: kubelet, mountPath: {{ $kubelet }}, mountPropagation: Bidirectional}
            - {name: dev, mountPath: /dev}
            - {name: run, mountPath: /run/cairn}
            - {name: config, mountPath: /config}
            - {name: state, mountPath: /state}
      volumes:
        - {name: kubelet, hostPath: {path: {{ $kubelet }}, type: Directory}}
        - {name: dev, hostPath: {path: /dev}}
        - {name: run, hostPath: {path: /run/cairn, type: DirectoryOrCreate}}
        - {name: config, configMap: {name: cairn-cluster}}
        - {name: state, hostPath: {path: {{ ternary "/etc/cairn" "/var/lib/cairn-csi" .Values.nbd.hostService }}, type: DirectoryOrCreate}}
{{- if not .Values.nbd.hostService }}
---
# While this pod restarts, the kernel holds the requests of all devices, and then sends them to the new process.
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: cairn-nbd}
spec:
  selector: {matchLabels: {app: cairn-nbd}}
  template:
    metadata: {labels: {app: cairn-nbd}}
    spec:
      {{- include "cairn.hostPod" . | nindent 6 }}
      automountServiceAccountToken: false
      nodeSelector: {{ merge dict .Values.nbd.nodeSelector .Values.driver.nodeSelector | toJson }}
      tolerations: {{ toJson .Values.driver.tolerations }}
      containers:
        - name: nbd
          {{- include "cairn.image" . | nindent 10 }}
          command: [cairn-pod, nbd]
          securityContext: {privileged: true}
          readinessProbe: {exec: {command: [cairn, volume, attached]}, timeoutSeconds: 10}
          volumeMounts:
            - {name: dev, mountPath: /dev}
            - {name: modules, mountPath: /lib/modules, readOnly: true}
            - {name: run, mountPath: /run/cairn}
            - {name: host-id, mountPath: /var/lib/cairn-nbd}
            - {name: config, mountPath: /config}
            - {name: state, mountPath: /state}
      volumes:
        - {name: dev, hostPath: {path: /dev}}
        - {name: modules, hostPath: {path: /lib/modules}}
        - {name: run, hostPath: {path: /run/cairn, type: DirectoryOrCreate}}
        - {name: host-id, hostPath: {path: /var/lib/cairn-nbd, type: DirectoryOrCreate}}
        - {name: config, configMap: {name: cairn-cluster}}
        - {name: state, hostPath: {path: /var/lib/cairn-csi, type: DirectoryOrCreate}}
{{- end }}
