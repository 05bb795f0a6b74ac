{{- if .Values.s3.enabled }}
{{- $scheme := ternary "http" "https" (empty .Values.s3.tlsSecret) }}
apiVersion: v1
kind: Service
metadata: {name: cairn-s3}
spec:
  type: {{ .Values.s3.serviceType }}
  selector: {app: cairn-s3}
  ports: [{name: {{ $scheme }}, port: {{ eq $scheme "http" | ternary 80 443 }}, targetPort: s3}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: cairn-s3}
spec:
  replicas: {{ .Values.s3.replicas }}
  selector: {matchLabels: {app: cairn-s3}}
  template:
    metadata: {labels: {app: cairn-s3}}
    spec:
      automountServiceAccountToken: false
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      securityContext: {runAsUser: 64048, runAsGroup: 64048, fsGroup: 64048, runAsNonRoot: true}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app: cairn-s3}}
      containers:
        - name: s3
          {{- include "cairn.image" . | nindent 10 }}
          command:
            - cairn-pod
            - s3
            - --{{ $scheme }}=[::]:7480
            - --metrics=[::]:9284
            {{- if .Values.s3.tlsSecret }}
            - --cert=/server/tls.crt
            - --key=/server/tls.key
            {{- end }}
          args: {{ toJson .Values.s3.options }}
          ports: [{name: s3, containerPort: 7480}, {name: metrics, containerPort: 9284}]
          resources: {{ toJson .Values.s3.resources }}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          # A gateway listens only after it has reached the monitors, and a restart would not speed that up.
          startupProbe:
            httpGet: {path: /_health/live, port: s3, scheme: {{ upper $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 1800
          livenessProbe:
            httpGet: {path: /_health/live, port: s3, scheme: {{ upper $scheme }}}
            periodSeconds: 20
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /_health/ready, port: s3, scheme: {{ upper $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 5
          # The Service keeps sending connections for a moment after the pod has begun to stop.
          lifecycle: {preStop: {sleep: {seconds: 5}}}
          volumeMounts:
            - {name: config, mountPath: /config}
            - {name: keys, mountPath: /keys}
            - {name: state, mountPath: /state}
            {{- if .Values.s3.tlsSecret }}
            - {name: server, mountPath: /server}
            {{- end }}
      volumes:
        - {name: config, configMap: {name: cairn-cluster}}
        - {name: keys, secret: {secretName: cairn-s3}}
        - {name: state, emptyDir: {medium: Memory}}
        {{- with .Values.s3.tlsSecret }}
        - {name: server, secret: {secretName: {{ quote . }}}}
        {{- end }}
{{- end }}
