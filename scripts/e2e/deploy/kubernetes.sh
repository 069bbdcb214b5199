#!/bin/bash
# Starts a Kubernetes with one node, in the sandbox. The node is 10.77.0.1, pods are in 10.78.0.0/24, and Services in
# 10.79.0.0/24. With IPV6=on, they have only addresses in fd77::/64, fd78::/64 and fd79::/112.
set -euo pipefail
[ "$(hostname)" = sandbox ]
mkdir -p /var/lib/kubernetes/cni
cd /var/lib/kubernetes
start() { "$@" < /dev/null &> "/var/log/$1.log" & }

if [ "$IPV6" ]; then
  node=fd77::1 host=[fd77::1] pods=fd78::/64 services=fd79::/112 all=fd70::/12
  sysctl -qw net.ipv6.conf.all.forwarding=1 net.ipv6.conf.default.accept_dad=0
  ip address add $node/64 dev lan nodad
else
  node=10.77.0.1 host=10.77.0.1 pods=10.78.0.0/24 services=10.79.0.0/24 all=10.76.0.0/14
  sysctl -qw net.ipv4.ip_forward=1
fi
ip route add $services dev lan
openssl req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out cert.pem -subj /CN=sandbox \
  -addext subjectAltName=IP:$node,IP:10.79.0.1,IP:fd79::1
token=$(openssl rand -hex 16)
echo "$token,admin,1,system:masters" > tokens.csv
kubectl config set-cluster sandbox --server "https://$host:6443" --certificate-authority cert.pem --embed-certs
kubectl config set-credentials admin --token "$token"
kubectl config set-context sandbox --cluster sandbox --user admin
kubectl config use-context sandbox

cat > cni/pods.conflist <<END
{ "cniVersion": "0.4.0", "name": "pods", "plugins": [{
  "type": "bridge", "bridge": "pods", "isGateway": true, "hairpinMode": true,
  "ipam": { "type": "host-local", "subnet": "$pods", "routes": [{ "dst": "$all" }] } }] }
END
# Root may lack CAP_SYS_RESOURCE, so no program here asks for a lower OOM score or for more open files.
cat > containerd.toml <<END
version = 2
[plugins."io.containerd.internal.v1.opt"]
path = "$PWD/opt"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:latest"
restrict_oom_score_adj = true
cni = { bin_dir = "/usr/lib/cni", conf_dir = "$PWD/cni" }
END
cat > kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: { anonymous: { enabled: true }, webhook: { enabled: false } }
authorization: { mode: AlwaysAllow }
cgroupDriver: cgroupfs
clusterDNS: ["$node"]
clusterDomain: cluster.local
evictionHard: { memory.available: 100Mi }
failCgroupV1: false
imageGCHighThresholdPercent: 100
makeIPTablesUtilChains: false
maxOpenFiles: $(ulimit -Hn)
oomScoreAdj: $(cat /proc/self/oom_score_adj)
protectKernelDefaults: true
resolvConf: ""
volumePluginDir: $PWD/plugins
END
cat > Corefile <<END
. {
  bind 10.77.0.1 ${IPV6:+$node}
  cache 30
  kubernetes cluster.local {
    kubeconfig $KUBECONFIG sandbox
    ttl 30
  }
}
END

start containerd --config containerd.toml
start etcd --data-dir /run/etcd
# The watch cache needs a newer etcd than conda-forge has.
start kube-apiserver --etcd-servers http://127.0.0.1:2379 --watch-cache=false --bind-address $node --advertise-address $node \
  --tls-cert-file cert.pem --tls-private-key-file key.pem --token-auth-file tokens.csv --authorization-mode RBAC \
  --service-account-issuer sandbox --service-account-key-file key.pem --service-account-signing-key-file key.pem \
  --service-cluster-ip-range $services --kubelet-preferred-address-types InternalIP
timeout 300 sh -c 'until kubectl get --raw /readyz; do sleep 2; done'
start kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 --root-ca-file cert.pem \
  --service-account-private-key-file key.pem --flex-volume-plugin-dir "$PWD/plugins" --pvclaimbinder-sync-period 2s
start kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0
start kubelet --kubeconfig "$KUBECONFIG" --config kubelet.yaml --node-ip $node
start kube-proxy --kubeconfig "$KUBECONFIG" --conntrack-max-per-core 0 --masquerade-all \
  --oom-score-adj "$(cat /proc/self/oom_score_adj)"
start coredns -conf Corefile

for i in $(seq 20); do
  mkdir -p "/var/lib/volumes/$i"
  cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: { name: volume-$i }
spec:
  accessModes: [ReadWriteOnce]
  capacity: { storage: 20Gi }
  local: { path: /var/lib/volumes/$i }
  nodeAffinity:
    required: { nodeSelectorTerms: [{ matchExpressions: [{ key: kubernetes.io/hostname, operator: Exists }] }] }
END
done | kubectl create -f -

# resources GROUP SCOPE KIND...: defines only the names of other projects' resources, without their schemas.
resources() {
  for kind in "${@:3}"; do
    plural=$(sed 's/s$/se/; s/cy$/cie/; s/$/s/' <<< "${kind,,}")
    cat <<END
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: $plural.$1
  annotations: { api-approved.kubernetes.io: unapproved }
spec:
  group: $1
  names: { kind: $kind, plural: $plural }
  scope: $2
  versions:
END
    for version in v1 v1beta1 v1alpha1; do
      cat <<END
    - name: $version
      served: true
      storage: $([ $version = v1 ] && echo true || echo false)
      subresources: { status: {} }
      schema: { openAPIV3Schema: { type: object, x-kubernetes-preserve-unknown-fields: true } }
END
    done
  done
}
{
  resources monitoring.coreos.com Namespaced ServiceMonitor
  resources traefik.io Namespaced IngressRoute{,TCP,UDP} Middleware{,TCP} ServersTransport{,TCP} TLS{Option,Store} TraefikService
  resources gateway.networking.k8s.io Cluster GatewayClass
  resources gateway.networking.k8s.io Namespaced Gateway {HTTP,GRPC,TLS}Route ReferenceGrant BackendTLSPolicy
} | kubectl create -f -
