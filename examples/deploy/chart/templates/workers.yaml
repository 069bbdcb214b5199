{{- if .Values.workers.replicas }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-workers
  labels: {{- include "taskd.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.workers.replicas }}
  selector:
    matchLabels:
      app: {{ .Release.Name }}-workers
  template:
    metadata:
      labels:
        app: {{ .Release.Name }}-workers
    spec:
      {{- include "taskd.pod" . | nindent 6 }}
      # Running runs may take this long to end.
      terminationGracePeriodSeconds: {{ .Values.workers.terminationGracePeriodSeconds }}
      containers:
        - name: worker
          image: {{ .Values.workers.image | default .Values.image | quote }}
          # "command" would replace the image's init.
          args: {{ toJson .Values.workers.args }}
          {{- include "taskd.container" . | nindent 10 }}
          env:
            {{- range list "TASKD_SERVER" "TASKD_HTTP" }}
            - name: {{ . }}
              valueFrom:
                secretKeyRef: { name: {{ $.Release.Name }}-workers, key: {{ . }} }
            {{- end }}
          {{- with .Values.workers.readinessPort }}
            - name: READINESS_PORT
              value: {{ quote . }}
          readinessProbe:
            httpGet: { path: /readyz, port: {{ . }} }
            periodSeconds: 5
          {{- end }}
          resources: {{- toYaml .Values.workers.resources | nindent 12 }}
{{- end }}
