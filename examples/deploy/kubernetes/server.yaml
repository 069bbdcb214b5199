# Made by: helm template taskd chart --namespace default --set replicas=1
# Checksum: 4034da506994b95a
---
# Source: taskd/templates/secrets.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: taskd
  labels:
    app.kubernetes.io/name: taskd
    app.kubernetes.io/instance: taskd
---
# Source: taskd/templates/secrets.yaml
# The servers' pods fill this Secret. It has no data here, so an upgrade leaves its content alone.
apiVersion: v1
kind: Secret
metadata:
  name: taskd-keys
  namespace: default
  labels:
    app.kubernetes.io/name: taskd
    app.kubernetes.io/instance: taskd
---
# Source: taskd/templates/secrets.yaml
# The servers' pods fill this Secret. It has no data here, so an upgrade leaves its content alone.
apiVersion: v1
kind: Secret
metadata:
  name: taskd-clients
  namespace: default
  labels:
    app.kubernetes.io/name: taskd
    app.kubernetes.io/instance: taskd
---
# Source: taskd/templates/secrets.yaml
# The servers' pods fill this Secret. It has no data here, so an upgrade leaves its content alone.
apiVersion: v1
kind: Secret
metadata:
  name: taskd-workers
  namespace: default
  labels:
    app.kubernetes.io/name: taskd
    app.kubernetes.io/instance: taskd
---
# Source: taskd/templates/scripts.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: taskd
  labels:
    app.kubernetes.io/name: taskd
    app.kubernetes.io/instance: taskd
data:
  release.json: |
    {
      "keysSecret": {"name":"taskd-keys","namespace":"default"},
      "servers": ["taskd-0.default.svc.cluster.local:7400"],
      "tokens": [{"name":"taskd-clients","namespace":"default","rights":["submit:*"]},{"name":"taskd-workers","namespace":"default","rights":["work:*"]}],
      "isRestored": false
    }
  backup.sh: |
    # backup.sh RELEASE KEEP: makes a backup, then deletes all but the newest KEEP backups of the release.
    set -e
    # The keys come from their Secret. With this file beside them, the backup records them as a broker's keys.
    touch /data/meta
    taskctl cluster backup "/backups/$1-$(date -u +%Y%m%dT%H%M%SZ)" --passphrase-file /passphrase/passphrase
    complete=0
    for folder in $(ls -dr "/backups/$1"-????????T??????Z); do
      if [ "$complete" -ge "$2" ]; then
        rm -r "$folder"
      elif [ -e "$folder/meta" ] && [ ! -e "$folder/incomplete-backup" ]; then
        complete=$((complete + 1))
      fi
    done
  fill-secrets.mjs: |
    // Runs beside the server, and fills the release's Secrets. Any pod stores the keys; only the first issues tokens.
    import { execFileSync } from 'node:child_process';
    import { X509Certificate } from 'node:crypto';
    import { existsSync, readFileSync, writeFileSync } from 'node:fs';
    import { setTimeout as sleep } from 'node:timers/promises';
    import { isFirst, keyFiles, readRelease, readSecret, retry, writeSecret } from './pod.mjs';
  
    const read = (name) => readFileSync(`/data/security/${name}`, 'utf8');
    const withServers = (text, servers) => text.trim().replace(/@[^?]*/, `@${servers.join()}`);
  
    async function fillKeys({ keysSecret, servers }) {
      if (!existsSync('/data/security/admin')) throw new Error("the server doesn't have the cluster's keys yet");
      if ((await readSecret(keysSecret)).admin) return;
      const keys = Object.fromEntries(keyFiles.map((name) => [name, read(name)]));
      await writeSecret(keysSecret, { ...keys, admin: withServers(read('admin'), servers) });
    }
  
    async function fillToken(secret, servers) {
      const issuedFor = JSON.stringify({ rights: secret.rights, servers });
      const stored = await readSecret(secret);
      if (stored.token && stored.issuedFor === issuedFor) return;
      // If Kubernetes refuses writes, fail now. Otherwise each retry would issue another token.
      await writeSecret(secret, {});
      // Names must be unique, and earlier tokens stay valid for the pods that still have them.
      const name = [`${secret.namespace}/${secret.name}`.slice(0, 110), Date.now().toString(36)].join('@');
      const flags = secret.rights.map((right) => `--${right.replace(':', '=')}`);
      const text = execFileSync('taskctl', ['tokens', 'add', name, ...flags], { encoding: 'utf8', stdio: 'pipe' });
      const [, token] = /\/\/(.*)@/.exec(text);
      const authority = new X509Certificate(read('authority.pem'));
      const adminPorts = servers.map((server) => server.replace(/\d+$/, '7401'));
      await writeSecret(secret, {
        TASKD_SERVER: withServers(text, servers),
        TASKD_HTTP: `https://${token}@${adminPorts.join()}#ca=${authority.raw.toString('base64')}`,
        token,
        'ca.crt': authority.toString(),
        issuedFor,
      });
      console.log(`issued the token ${name}`);
    }
  
    process.on('SIGTERM', () => process.exit(0));
    for (; ; await sleep(30_000)) {
      await retry(async () => {
        const release = readRelease();
        await fillKeys(release);
        for (const secret of isFirst ? release.tokens : []) {
          await fillToken(secret, release.servers).catch((error) => {
            // A namespace that was deleted must not keep this server from becoming ready.
            if (error.status !== 403 && error.status !== 404) throw error;
            console.log(error.message);
          });
        }
      });
      writeFileSync('/run/taskd/filled', '');
    }
  pod.mjs: |
    // What the scripts in a server's pod share: the release's settings, and access to its Secrets.
    import { readFileSync } from 'node:fs';
    import { request } from 'node:https';
    import { hostname } from 'node:os';
    import { json } from 'node:stream/consumers';
    import { setTimeout as sleep } from 'node:timers/promises';
  
    export const isFirst = hostname().endsWith('-0');
    // A folder counts as having the keys once it has authority.pem, so that file is written last.
    export const keyFiles = ['token-key.pem', 'authority.pem'];
  
    /** Kubernetes updates this file while the pod runs. */
    export const readRelease = () => JSON.parse(readFileSync('/chart/release.json', 'utf8'));
  
    export async function readSecret(secret) {
      const { data = {} } = await call('GET', secret);
      return Object.fromEntries(Object.entries(data).map(([key, value]) => [key, Buffer.from(value, 'base64').toString()]));
    }
  
    export const writeSecret = (secret, stringData) => call('PATCH', secret, JSON.stringify({ stringData }));
  
    /** Repeats `work` until it succeeds, and logs each new error. */
    export async function retry(work) {
      for (let logged; ; await sleep(2_000)) {
        try {
          return await work();
        } catch ({ message }) {
          if (message !== logged) console.log(`waiting: ${message}`);
          logged = message;
        }
      }
    }
  
    async function call(method, { namespace, name }, body) {
      const options = {
        method,
        host: process.env.KUBERNETES_SERVICE_HOST,
        port: process.env.KUBERNETES_SERVICE_PORT,
        path: `/api/v1/namespaces/${namespace}/secrets/${name}`,
        ca: readFileSync('/account/ca.crt'),
        headers: {
          authorization: `Bearer ${readFileSync('/account/token')}`,
          'content-type': 'application/merge-patch+json',
        },
        // Bypasses the proxy that the servers may have for alarms.
        agent: false,
        signal: AbortSignal.timeout(10_000),
      };
      const response = await new Promise((resolve, reject) => request(options, resolve).on('error', reject).end(body));
      const answer = await json(response);
      if (response.statusCode === 200) return answer;
      const error = new Error(`Kubernetes refused a ${method} in ${namespace}: ${answer.message}`);
      throw Object.assign(error, { status: response.statusCode });
    }
  prepare.mjs: |
    // Runs before the server, and decides how a volume without the cluster's keys gets them. The first pod creates keys
    // only while their Secret is empty. So if it loses its volume, it joins the others and doesn't begin a second cluster.
    import { execFileSync } from 'node:child_process';
    import { existsSync, mkdirSync, renameSync, writeFileSync } from 'node:fs';
    import { isFirst, keyFiles, readRelease, readSecret, retry } from './pod.mjs';
  
    const { TASKD_LOG: kafka, TASKD_BROKERS: brokers } = process.env;
  
    function copyKeys(keys) {
      mkdirSync('/data/security', { recursive: true, mode: 0o700 });
      for (const name of keyFiles) {
        const path = `/data/security/${name}`;
        writeFileSync(`${path}.new`, keys[name], { mode: 0o600, flush: true });
        renameSync(`${path}.new`, path);
      }
    }
  
    await retry(async () => {
      if (existsSync('/data/security/authority.pem') && !existsSync('/data/incomplete-restore')) return;
      const { keysSecret, isRestored } = readRelease();
      const keys = await readSecret(keysSecret);
      if (keys.admin) {
        if (kafka) return copyKeys(keys);
        // A replica must get the keys from the others, because they also send the list of revoked tokens.
        if (brokers) return writeFileSync('/run/taskd/join', keys.admin, { mode: 0o600 });
        throw new Error('the only server has lost its data: uninstall the release, and install it with backup.restore');
      }
      if (!isFirst) throw new Error(`the first server has not filled the Secret ${keysSecret.name} yet`);
      if (isRestored) throw new Error("the backup is not restored yet: see the log of the release's restore Job");
      if (kafka) execFileSync('taskd', ['keys', '/data/security', '--log', kafka], { stdio: 'pipe' });
    });
  start.sh: |
    # Starts the server of this pod.
    set -e
    if [ -n "$TASKD_LOG" ]; then
      # Without a bucket, only one server can store artifacts.
      if [ -n "$TASKD_ARTIFACT_BUCKET" ] || [ "${POD_NAME##*-}" = 0 ]; then
        exec taskd --role=nameserver,scheduler,artifacts
      fi
      exec taskd --role=nameserver,scheduler
    fi
    [ -n "$TASKD_BROKERS" ] || exec taskd standalone
    [ ! -e /run/taskd/join ] || export TASKD_JOIN="$(cat /run/taskd/join)"
    exec taskd --role=nameserver,broker,scheduler

---
# Source: taskd/templates/secrets.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: taskd-secrets
  namespace: default
  labels:
    app.kubernetes.io/name: taskd
    app.kubernetes.io/instance: taskd
rules:
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: ["taskd-keys","taskd-clients","taskd-workers"]
    verbs: [get, patch]
---
# Source: taskd/templates/secrets.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: taskd-secrets
  namespace: default
  labels:
    app.kubernetes.io/name: taskd
    app.kubernetes.io/instance: taskd
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: taskd-secrets
subjects:
  - kind: ServiceAccount
    name: taskd
    namespace: default

---
# Source: taskd/templates/services.yaml
# All servers, ready or not.
apiVersion: v1
kind: Service
metadata:
  name: taskd
  labels:
    app.kubernetes.io/name: taskd
    app.kubernetes.io/instance: taskd
    app.kubernetes.io/component: servers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app: taskd
  ports:
    - { name: taskd, port: 7400 }
    - { name: admin, port: 7401 }
---
# Source: taskd/templates/services.yaml
# The console and the HTTP API of the servers that are ready.
apiVersion: v1
kind: Service
metadata:
  name: taskd-console
  labels:
    app.kubernetes.io/name: taskd
    app.kubernetes.io/instance: taskd
spec:
  selector:
    app: taskd
  ports:
    - { name: https, appProtocol: https, port: 7401 }
---
# Source: taskd/templates/services.yaml
# One server. This address stays when the pod is replaced, so no client waits for a DNS cache.
apiVersion: v1
kind: Service
metadata:
  name: taskd-0
  labels:
    app.kubernetes.io/name: taskd
    app.kubernetes.io/instance: taskd
spec:
  # Servers must reach each other to become ready.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: taskd-0
  ports:
    - { name: taskd, port: 7400 }
    - { name: admin, port: 7401 }

---
# Source: taskd/templates/servers.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: taskd
  labels:
    app.kubernetes.io/name: taskd
    app.kubernetes.io/instance: taskd
spec:
  serviceName: taskd
  replicas: 1
  selector:
    matchLabels:
      app: taskd
  template:
    metadata:
      labels:
        app.kubernetes.io/name: taskd
        app.kubernetes.io/instance: taskd
        app: taskd
      annotations:
        kubectl.kubernetes.io/default-container: taskd
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: taskd
      terminationGracePeriodSeconds: 20
      initContainers:
        - name: prepare
          image: "taskd"
          args: [node, /chart/prepare.mjs]
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: TASKD_ADVERTISE
              value: "$(POD_NAME).default.svc.cluster.local:7400"
            - name: TASKD_PRINT_TOKENS
              value: "off"
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 250m
              memory: 1Gi
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: chart, mountPath: /chart }
            - { name: run, mountPath: /run/taskd }
            - { name: account, mountPath: /account }
      containers:
        - name: taskd
          image: "taskd"
          args: [sh, /chart/start.sh]
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: TASKD_ADVERTISE
              value: "$(POD_NAME).default.svc.cluster.local:7400"
            - name: TASKD_PRINT_TOKENS
              value: "off"
          ports:
            - { name: taskd, containerPort: 7400 }
            - { name: admin, containerPort: 7401 }
          livenessProbe:
            httpGet: { path: /livez, port: admin }
            initialDelaySeconds: 10
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: admin }
            periodSeconds: 3
            timeoutSeconds: 3
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 250m
              memory: 1Gi
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: chart, mountPath: /chart }
            - { name: run, mountPath: /run/taskd, readOnly: true }
        - name: secrets
          image: "taskd"
          args: [node, /chart/fill-secrets.mjs]
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          # The pod is not ready until it has the cluster's keys, and the Secrets are filled.
          startupProbe:
            exec:
              command: [test, -e, /run/taskd/filled]
            periodSeconds: 3
            timeoutSeconds: 3
            failureThreshold: 1200
          resources:
            requests: { cpu: 10m, memory: 32Mi }
            limits: { memory: 256Mi }
          volumeMounts:
            - { name: data, mountPath: /data, readOnly: true }
            - { name: chart, mountPath: /chart }
            - { name: run, mountPath: /run/taskd }
            - { name: account, mountPath: /account }
      volumes:
        - name: chart
          configMap:
            name: taskd
        - name: run
          emptyDir: { medium: Memory, sizeLimit: 1Mi }
        # Access to Kubernetes. The server's container doesn't get it.
        - name: account
          projected:
            sources:
              - serviceAccountToken: { path: token }
              - configMap: { name: kube-root-ca.crt }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
