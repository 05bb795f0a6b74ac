{{- if .Values.web.enabled }}
apiVersion: v1
kind: Service
metadata: {name: cairn-web}
spec:
  type: {{ .Values.web.serviceType }}
  selector: {app: cairn-web}
  ports: [{name: https, port: 443, targetPort: https}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: cairn-web}
spec:
  # Sessions, and the login links that have been used, are in the memory of one process.
  replicas: 1
  strategy: {type: Recreate}
  selector: {matchLabels: {app: cairn-web}}
  template:
    metadata: {labels: {app: cairn-web}}
    spec:
      automountServiceAccountToken: false
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      securityContext: {runAsUser: 64049, runAsGroup: 64049, fsGroup: 64049, runAsNonRoot: true}
      containers:
        - name: web
          {{- include "cairn.image" . | nindent 10 }}
          command:
            - cairn-pod
            - web
            - --https=[::]:7443
            {{- if .Values.web.tlsSecret }}
            - --cert=/server/tls.crt
            - --key=/server/tls.key
            {{- else }}
            - --cert=/keys/console.crt
            - --key=/keys/console.key
            {{- end }}
            {{- if .Values.web.oidcSecret }}
            - --oidc=/oidc/oidc.json
            {{- end }}
          ports: [{name: https, containerPort: 7443}]
          resources: {{ toJson .Values.web.resources }}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          readinessProbe: {tcpSocket: {port: https}, periodSeconds: 2}
          volumeMounts:
            - {name: config, mountPath: /config}
            - {name: keys, mountPath: /keys}
            - {name: state, mountPath: /state}
            {{- if .Values.web.tlsSecret }}
            - {name: server, mountPath: /server}
            {{- end }}
            {{- if .Values.web.oidcSecret }}
            - {name: oidc, mountPath: /oidc}
            {{- end }}
      volumes:
        - {name: config, configMap: {name: cairn-cluster}}
        - {name: keys, secret: {secretName: cairn-web}}
        - {name: state, emptyDir: {medium: Memory}}
        {{- with .Values.web.tlsSecret }}
        - {name: server, secret: {secretName: {{ quote . }}}}
        {{- end }}
        {{- with .Values.web.oidcSecret }}
        - {name: oidc, secret: {secretName: {{ quote . }}}}
        {{- end }}
{{- end }}
