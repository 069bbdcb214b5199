# Made by: helm template taskd chart --namespace default --set workers.replicas=2 --show-only templates/workers.yaml
# Checksum: 367ca977c78bf206
---
# Source: taskd/templates/workers.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: "taskd-workers"
  namespace: "default"
  labels:
    app.kubernetes.io/name: "taskd"
    app.kubernetes.io/instance: "taskd"
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: taskd-0.7.0
spec:
  replicas: 2
  selector:
    matchLabels:
      app: taskd-workers
  template:
    metadata:
      labels:
        app: taskd-workers
      annotations:
        {}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      # Give worker.run a drainTimeoutMs that is at least 3 s shorter.
      terminationGracePeriodSeconds: 60
      containers:
        - name: worker
          image: "taskd"
          # "command" would replace the image's init.
          args: ["node","/opt/taskd/lib/node_modules/taskd/examples/worker.mjs"]
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          env:
            - name: TASKD_SERVER
              valueFrom:
                secretKeyRef: { name: taskd-workers, key: TASKD_SERVER }
            - name: TASKD_HTTP
              valueFrom:
                secretKeyRef: { name: taskd-workers, key: TASKD_HTTP }
            - name: READINESS_PORT
              value: "8080"
          readinessProbe:
            httpGet: { path: /readyz, port: 8080 }
            periodSeconds: 5
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 100m
              memory: 128Mi
          volumeMounts:
            - { name: tmp, mountPath: /tmp }
      volumes:
        - { name: tmp, emptyDir: {} }
