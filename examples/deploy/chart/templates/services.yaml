# All servers, ready or not.
apiVersion: v1
kind: Service
metadata: {{- include "taskd.metadata" (list . "") | nindent 2 }}
    app.kubernetes.io/component: servers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app: {{ .Release.Name }}
  ports:
    - { name: taskd, port: 7400 }
    - { name: admin, port: 7401 }
---
# The console and the HTTP API of the servers that are ready.
apiVersion: v1
kind: Service
metadata: {{- include "taskd.metadata" (list . "-console") | nindent 2 }}
spec:
  selector:
    app: {{ .Release.Name }}
  ports:
    - { name: https, appProtocol: https, port: 7401 }
{{- range until (int .Values.replicas) }}
---
# One server. This address stays when the pod is replaced, so no client waits for a DNS cache.
apiVersion: v1
kind: Service
metadata: {{- include "taskd.metadata" (list $ (print "-" .)) | nindent 2 }}
spec:
  # Servers must reach each other to become ready.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $.Release.Name }}-{{ . }}
  ports:
    - { name: taskd, port: 7400 }
    - { name: admin, port: 7401 }
{{- end }}
