{{- $replicas := int .Values.replicas }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,44}$" .Release.Name) }}
{{- fail "the release's name is part of host names: use up to 45 letters, digits and dashes, and begin with a letter" }}
{{- end }}
{{- if hasKey (.Values.tokens | default dict) "keys" }}
{{- fail "tokens.keys would replace the Secret with the cluster's keys: choose another name" }}
{{- end }}
{{- if and .Values.workers.replicas (not (hasKey (.Values.tokens | default dict) "workers")) }}
{{- fail "the workers need the Secret that tokens.workers makes: keep that entry, or set workers.replicas to 0" }}
{{- end }}
{{- if .Values.kafka.url }}
  {{- if or .Values.backup.schedule .Values.backup.restore }}
  {{- fail "taskd's backups don't cover Kafka: remove backup.schedule and backup.restore, and use Kafka's tools" }}
  {{- end }}
{{- else }}
  {{- if not (has $replicas (list 1 3 5)) }}
  {{- fail (printf "replicas is %d: use 1, 3 or 5" $replicas) }}
  {{- end }}
  {{- with lookup "v1" "ConfigMap" .Release.Namespace .Release.Name }}
    {{- $installed := fromJson (index .data "release.json") }}
    {{- if and $.Values.backup.restore (not $installed.isRestored) }}
    {{- fail "an upgrade restores no backup: remove backup.restore, or install a new release with it" }}
    {{- end }}
    {{- $before := len $installed.servers }}
    {{- if ne $before $replicas }}
    {{- fail (printf "replicas can't change from %d to %d: set replicas=%d, or restore a backup into a new release" $before $replicas $before) }}
    {{- end }}
  {{- end }}
{{- end }}
