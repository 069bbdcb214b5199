# Made by: helm template taskd chart --namespace default --set replicas=1
# Checksum: 86322d58c08ba910
---
# Source: taskd/templates/secrets.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: taskd
  namespace: "default"
  labels:
    app.kubernetes.io/name: "taskd"
    app.kubernetes.io/instance: "taskd"
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: taskd-0.7.0
  annotations:
    {}
---
# Source: taskd/templates/secrets.yaml
# The servers' pods fill this Secret. It has no data here, so an upgrade leaves its content alone.
apiVersion: v1
kind: Secret
metadata:
  name: taskd-keys
  namespace: "default"
  labels:
    app.kubernetes.io/name: "taskd"
    app.kubernetes.io/instance: "taskd"
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: taskd-0.7.0
---
# Source: taskd/templates/secrets.yaml
# The servers' pods fill this Secret. It has no data here, so an upgrade leaves its content alone.
apiVersion: v1
kind: Secret
metadata:
  name: taskd-clients
  namespace: "default"
  labels:
    app.kubernetes.io/name: "taskd"
    app.kubernetes.io/instance: "taskd"
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: taskd-0.7.0
---
# Source: taskd/templates/secrets.yaml
# The servers' pods fill this Secret. It has no data here, so an upgrade leaves its content alone.
apiVersion: v1
kind: Secret
metadata:
  name: taskd-workers
  namespace: "default"
  labels:
    app.kubernetes.io/name: "taskd"
    app.kubernetes.io/instance: "taskd"
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: taskd-0.7.0
---
# Source: taskd/templates/scripts.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: "taskd"
  namespace: "default"
  labels:
    app.kubernetes.io/name: "taskd"
    app.kubernetes.io/instance: "taskd"
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: taskd-0.7.0
data:
  release.json: |
    {
      "keysSecret": {"name":"taskd-keys","namespace":"default"},
      "authorityMap": {"name":"taskd-authority","namespace":"default"},
      "chart": "taskd",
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
    import { keyFiles, ordinal, readRelease, readSecret, retry, writeConfigMap, writeSecret } from './pod.mjs';
  
    const read = (name) => readFileSync(`/data/security/${name}`, 'utf8');
    const withServers = (text, servers) => text.trim().replace(/@[^?]*/, `@${servers.join()}`);
  
    async function fillKeys({ keysSecret, servers }) {
      if (!existsSync('/data/security/admin')) throw new Error("the server doesn't have the cluster's keys yet");
      if ((await readSecret(keysSecret)).admin) return;
      const keys = Object.fromEntries(keyFiles.map((name) => [name, read(name)]));
      await writeSecret(keysSecret, { ...keys, admin: withServers(read('admin'), servers) });
    }
  
    async function fillToken(secret, servers) {
      const authority = new X509Certificate(read('authority.pem'));
      const issuedFor = JSON.stringify({ rights: secret.rights, servers, authority: authority.fingerprint256 });
      const stored = await readSecret(secret);
      if (stored.token && stored.issuedFor === issuedFor) return;
      // If Kubernetes refuses writes, fail now. Otherwise each retry would issue another token.
      await writeSecret(secret, {});
      // Names must be unique, and earlier tokens stay valid for the pods that still have them.
      const name = [`${secret.namespace}/${secret.name}`.slice(0, 110), Date.now().toString(36)].join('@');
      const flags = secret.rights.map((right) => `--${right.replace(':', '=')}`);
      const text = execFileSync('taskctl', ['tokens', 'add', name, ...flags], { encoding: 'utf8', stdio: 'pipe' });
      const [, token] = /\/\/(.*)@/.exec(text);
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
        // Kubernetes ignores a patch that changes nothing.
        if (ordinal === 0) await writeConfigMap(release.authorityMap, { 'ca.crt': read('authority.pem') });
        for (const secret of ordinal === 0 ? release.tokens : []) {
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
    // What the chart's scripts share: the release's settings, the state of its volumes, and access to its Secrets.
    import { existsSync, readFileSync } from 'node:fs';
    import { request } from 'node:https';
    import { hostname } from 'node:os';
    import { json } from 'node:stream/consumers';
    import { setTimeout as sleep } from 'node:timers/promises';
  
    /** The number at the end of a server's pod name. */
    export const ordinal = Number(hostname().split('-').at(-1));
    // A folder counts as having the keys once it has authority.pem, so that file is written last.
    export const keyFiles = ['token-key.pem', 'authority.pem'];
  
    /** Kubernetes updates this file while the pod runs. */
    export const readRelease = () => JSON.parse(readFileSync('/chart/release.json', 'utf8'));
  
    export const hasData = () => existsSync('/data/meta') && !existsSync('/data/incomplete-restore');
  
    /**
     * The entry in the keys' Secret with which a pod says that its volume has no keys. An empty Secret doesn't prove that,
     * because `helm uninstall` deletes the Secret and keeps the volumes.
     */
    export const keyless = (pod) => `keyless-${pod}`;
  
    export function checkNoVolumeHasKeys(stored, servers) {
      const unknown = servers.filter((_, pod) => !stored[keyless(pod)]).map((server) => server.split('.')[0]);
      if (unknown.length > 0) throw new Error(`these pods have not started, or have the keys: ${unknown.join(', ')}`);
    }
  
    export async function readSecret(secret) {
      const { data = {} } = await call('GET', 'secrets', secret);
      return Object.fromEntries(Object.entries(data).map(([key, value]) => [key, Buffer.from(value, 'base64').toString()]));
    }
  
    export const writeSecret = (secret, stringData) => call('PATCH', 'secrets', secret, JSON.stringify({ stringData }));
  
    export const writeConfigMap = (map, data) => call('PATCH', 'configmaps', map, JSON.stringify({ data }));
  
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
  
    async function call(method, resource, { namespace, name }, body) {
      const options = {
        method,
        host: process.env.KUBERNETES_SERVICE_HOST,
        port: process.env.KUBERNETES_SERVICE_PORT,
        path: `/api/v1/namespaces/${namespace}/${resource}/${name}`,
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
    // only if no volume has any. So if it loses its volume, it joins the others and doesn't begin a second cluster.
    import { execFileSync } from 'node:child_process';
    import { existsSync, mkdirSync, renameSync, writeFileSync } from 'node:fs';
    import {
      checkNoVolumeHasKeys,
      hasData,
      keyFiles,
      keyless,
      ordinal,
      readRelease,
      readSecret,
      retry,
      writeSecret,
    } from './pod.mjs';
  
    const { TASKD_LOG: kafka, TASKD_BROKERS: brokers } = process.env;
  
    function copyKeys(keys) {
      mkdirSync('/data/security', { recursive: true, mode: 0o700 });
      for (const name of keyFiles) {
        const path = `/data/security/${name}`;
        writeFileSync(`${path}.new`, keys[name], { mode: 0o600, flush: true });
        renameSync(`${path}.new`, path);
      }
    }
  
    function takeKeys(keys) {
      if (kafka) return copyKeys(keys);
      // A replica must get the keys from the others, because they also send the list of revoked tokens.
      if (brokers) return writeFileSync('/run/taskd/join', keys.admin, { mode: 0o600 });
      throw new Error('the only server has lost its data: restore a backup into a new release');
    }
  
    await retry(async () => {
      const { keysSecret, servers, isRestored } = readRelease();
      const hasKeys = existsSync('/data/security/authority.pem') && !existsSync('/data/incomplete-restore');
      if (hasKeys && !isRestored) return;
      const stored = await readSecret(keysSecret);
      if (hasKeys) {
        // The release has run before, or the restore has just filled this volume.
        if (stored.admin || stored[keyless(ordinal)]) return;
        throw new Error(
          'this volume has the data of an earlier release: to keep it, remove backup.restore; to restore the backup, ' +
            "choose another name for the release, or first delete the earlier release's PersistentVolumeClaims",
        );
      }
      if (stored.admin) return takeKeys(stored);
      if (!stored[keyless(ordinal)]) await writeSecret(keysSecret, { [keyless(ordinal)]: 'yes' });
      if (ordinal > 0) throw new Error(`no server has filled the Secret ${keysSecret.name} yet`);
      checkNoVolumeHasKeys(await readSecret(keysSecret), servers);
      if (isRestored && !hasData()) throw new Error("the backup is not restored yet: see the log of the release's Job");
      if (kafka) execFileSync('taskd', ['keys', '/data/security', '--log', kafka], { stdio: 'pipe' });
    });
  restore.mjs: |
    // restore.mjs FOLDER: restores a backup into the first server's volume, but only in a release that has never run.
    // Argo CD and rollbacks create this Job again, and an old backup must not fill a volume that was lost later.
    import { spawnSync } from 'node:child_process';
    import { checkNoVolumeHasKeys, hasData, readRelease, readSecret, retry } from './pod.mjs';
  
    const isNeeded = await retry(async () => {
      const { keysSecret, servers } = readRelease();
      const stored = await readSecret(keysSecret);
      if (stored.admin) return false;
      checkNoVolumeHasKeys(stored, servers);
      return !hasData();
    });
    if (isNeeded) {
      const argv = ['cluster', 'restore', process.argv[2], '/data', '--passphrase-file', '/passphrase/passphrase'];
      process.exitCode = spawnSync('taskctl', argv, { stdio: 'inherit' }).status ?? 1;
    } else console.log('nothing was restored, because this release has its data already');
  start.sh: |
    # Starts the server of this pod.
    set -e
    # The image listens on IPv4, because a kernel without IPv6 refuses [::]. That address serves both families.
    case "$POD_IPS" in *:*)
      [ "$TASKD_LISTEN" != 0.0.0.0:7400 ] || export TASKD_LISTEN='[::]:7400'
      [ "$TASKD_ADMIN_LISTEN" != 0.0.0.0:7401 ] || export TASKD_ADMIN_LISTEN='[::]:7401'
    esac
    [ -z "$CONSOLE_NAMES" ] || export TASKD_ADMIN_NAMES="$CONSOLE_NAMES${TASKD_ADMIN_NAMES:+,$TASKD_ADMIN_NAMES}"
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
# Source: taskd/templates/scripts.yaml
# The first server's pod puts the certificate of the cluster's authority here, as ca.crt. Proxies verify the servers with it.
apiVersion: v1
kind: ConfigMap
metadata:
  name: "taskd-authority"
  namespace: "default"
  labels:
    app.kubernetes.io/name: "taskd"
    app.kubernetes.io/instance: "taskd"
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: taskd-0.7.0
---
# Source: taskd/templates/scripts.yaml
# Kubernetes refuses another number of replicas here, also where Helm can't look at the installed release. Argo CD then
# stops before it changes anything else. kubectl applies the other objects, but the servers keep this list of brokers.
apiVersion: v1
kind: ConfigMap
metadata:
  name: "taskd-fixed-replicas"
  namespace: "default"
  labels:
    app.kubernetes.io/name: "taskd"
    app.kubernetes.io/instance: "taskd"
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: taskd-0.7.0
  annotations:
    argocd.argoproj.io/sync-wave: "-1"
immutable: true
data:
  replicas: "1"

---
# Source: taskd/templates/secrets.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: taskd-secrets
  namespace: "default"
  labels:
    app.kubernetes.io/name: "taskd"
    app.kubernetes.io/instance: "taskd"
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: taskd-0.7.0
rules:
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: ["taskd-keys","taskd-clients","taskd-workers"]
    verbs: [get, patch]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [taskd-authority]
    verbs: [patch]
---
# Source: taskd/templates/secrets.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: taskd-secrets
  namespace: "default"
  labels:
    app.kubernetes.io/name: "taskd"
    app.kubernetes.io/instance: "taskd"
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: taskd-0.7.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: taskd-secrets
subjects:
  - kind: ServiceAccount
    name: taskd
    namespace: "default"

---
# Source: taskd/templates/services.yaml
# All servers, ready or not.
apiVersion: v1
kind: Service
metadata:
  name: "taskd"
  namespace: "default"
  labels:
    app.kubernetes.io/name: "taskd"
    app.kubernetes.io/instance: "taskd"
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: taskd-0.7.0
    app.kubernetes.io/component: servers
    app.kubernetes.io/part-of: taskd
    app: taskd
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
  name: "taskd-console"
  namespace: "default"
  labels:
    app.kubernetes.io/name: "taskd"
    app.kubernetes.io/instance: "taskd"
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: taskd-0.7.0
  annotations:
    {}
spec:
  type: ClusterIP
  # A worker that uses HTTP must stay with the server at which it has logged in.
  sessionAffinity: ClientIP
  selector:
    app: taskd
  ports:
    - { name: https, appProtocol: https, port: 7401, targetPort: 7401 }
---
# Source: taskd/templates/services.yaml
# One server. This address stays when the pod is replaced, so no client waits for a DNS cache.
apiVersion: v1
kind: Service
metadata:
  name: "taskd-0"
  namespace: "default"
  labels:
    app.kubernetes.io/name: "taskd"
    app.kubernetes.io/instance: "taskd"
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: taskd-0.7.0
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
  name: "taskd"
  namespace: "default"
  labels:
    app.kubernetes.io/name: "taskd"
    app.kubernetes.io/instance: "taskd"
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: taskd-0.7.0
spec:
  serviceName: taskd
  replicas: 1
  selector:
    matchLabels:
      app: taskd
  template:
    metadata:
      labels:
        app: taskd
        app.kubernetes.io/instance: taskd
        app.kubernetes.io/name: taskd
      annotations:
        kubectl.kubernetes.io/default-container: taskd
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
      serviceAccountName: taskd
      terminationGracePeriodSeconds: 20
      initContainers:
        - name: prepare
          image: "taskd"
          args: [node, /chart/prepare.mjs]
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_IPS
              valueFrom:
                fieldRef:
                  fieldPath: status.podIPs
            - name: CONSOLE_NAMES
              value: taskd-console,taskd-console.default,taskd-console.default.svc,taskd-console.default.svc.cluster.local
            - name: TASKD_ADVERTISE
              value: "$(POD_NAME).default.svc.cluster.local:7400"
            - name: TASKD_BROKERS
              valueFrom:
                configMapKeyRef:
                  key: brokers
                  name: taskd-fixed-replicas
                  optional: true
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
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_IPS
              valueFrom:
                fieldRef:
                  fieldPath: status.podIPs
            - name: CONSOLE_NAMES
              value: taskd-console,taskd-console.default,taskd-console.default.svc,taskd-console.default.svc.cluster.local
            - name: TASKD_ADVERTISE
              value: "$(POD_NAME).default.svc.cluster.local:7400"
            - name: TASKD_BROKERS
              valueFrom:
                configMapKeyRef:
                  key: brokers
                  name: taskd-fixed-replicas
                  optional: true
            - name: TASKD_PRINT_TOKENS
              value: "off"
          ports:
            - { name: taskd, containerPort: 7400 }
            - { name: admin, containerPort: 7401 }
          livenessProbe:
            failureThreshold: 6
            httpGet:
              path: /livez
              port: admin
            initialDelaySeconds: 10
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe:
            httpGet:
              path: /readyz
              port: admin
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
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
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
            name: "taskd"
        - name: account
          projected:
            sources:
              - serviceAccountToken: { path: token }
              - configMap: { name: kube-root-ca.crt }
        - name: run
          emptyDir: { medium: Memory, sizeLimit: 1Mi }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
