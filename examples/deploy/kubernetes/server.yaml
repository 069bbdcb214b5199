# One server with all roles. Apply this first, then create the Secret for the workers: see README.md.
apiVersion: v1
kind: Service
metadata:
  name: taskd
spec:
  # Headless: the name resolves to the pod's own address.
  clusterIP: None
  # The server connects to itself under this name before it is ready.
  publishNotReadyAddresses: true
  selector:
    app: taskd
  ports:
    - name: taskd
      port: 7400
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: taskd
spec:
  serviceName: taskd
  # The data folder belongs to one process.
  replicas: 1
  selector:
    matchLabels:
      app: taskd
  template:
    metadata:
      labels:
        app: taskd
    spec:
      terminationGracePeriodSeconds: 20
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      # Don't set TASKD_* variables for the Services of this namespace.
      enableServiceLinks: false
      containers:
        - name: taskd
          image: taskd
          env:
            - name: TASKD_ADVERTISE
              value: taskd:7400
          ports:
            - name: taskd
              containerPort: 7400
            - name: admin
              containerPort: 7401
          # Restarts the container if the process hangs.
          livenessProbe:
            httpGet:
              path: /livez
              port: admin
            initialDelaySeconds: 10
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: admin
            periodSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          resources:
            requests:
              cpu: 250m
              memory: 512Mi
          volumeMounts:
            - name: data
              mountPath: /data
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
