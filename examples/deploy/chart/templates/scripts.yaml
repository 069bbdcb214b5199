apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "taskd.labels" . | nindent 4 }}
data:
  release.json: |
    {
      "keysSecret": {{ dict "namespace" .Release.Namespace "name" (printf "%s-keys" .Release.Name) | toJson }},
      "servers": {{ include "taskd.servers" . | splitList "," | toJson }},
      "tokens": {{ include "taskd.tokens" . }},
      "isRestored": {{ ne .Values.backup.restore "" }}
    }
  {{- (.Files.Glob "files/*").AsConfig | nindent 2 }}
