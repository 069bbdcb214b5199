{{- $name := .Release.Name }}
{{- $byNamespace := dict .Release.Namespace (list (printf "%s-keys" $name)) }}
{{- range include "taskd.tokens" . | fromJsonArray }}
{{- $_ := set $byNamespace .namespace (append (get $byNamespace .namespace | default list) .name) }}
{{- end -}}
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "taskd.metadata" (list . "") | nindent 2 }}
  annotations: {{- .Values.serviceAccountAnnotations | default dict | toYaml | nindent 4 }}
{{- range $namespace, $secrets := $byNamespace }}
{{- range $secrets }}
---
# The servers' pods fill this Secret. It has no data here, so an upgrade leaves its content alone.
apiVersion: v1
kind: Secret
metadata:
  name: {{ . }}
  namespace: {{ quote $namespace }}
  labels: {{- include "taskd.labels" $ | nindent 4 }}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-secrets
  namespace: {{ quote $namespace }}
  labels: {{- include "taskd.labels" $ | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: {{ toJson $secrets }}
    verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-secrets
  namespace: {{ quote $namespace }}
  labels: {{- include "taskd.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}-secrets
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ quote $.Release.Namespace }}
{{- end }}
