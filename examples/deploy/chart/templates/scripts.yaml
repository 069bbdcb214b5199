apiVersion: v1
kind: ConfigMap
metadata: {{- include "taskd.metadata" (list . "") | nindent 2 }}
data:
  release.json: |
    {
      "keysSecret": {{ dict "namespace" .Release.Namespace "name" (printf "%s-keys" .Release.Name) | toJson }},
      "servers": {{ include "taskd.servers" . | splitList "," | toJson }},
      "tokens": {{ include "taskd.tokens" . }},
      "isRestored": {{ not (empty .Values.backup.restore) }}
    }
  {{- (.Files.Glob "files/*").AsConfig | nindent 2 }}
