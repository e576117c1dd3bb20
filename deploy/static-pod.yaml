# A static pod that founds a cluster of one member, for a kubelet that kubeadm does not manage.
# Replace 192.0.2.1 with the address of the node, and node-1 with its name. Then copy it to the kubelet's folder of manifests.
# Do not copy it over a manifest of kubeadm. Follow docs/kubeadm.md there.
apiVersion: v1
kind: Pod
metadata:
  name: etcd
  namespace: kube-system
  labels:
    component: etcd
    tier: control-plane
  annotations:
    kubeadm.kubernetes.io/etcd.advertise-client-urls: https://192.0.2.1:2379
spec:
  hostNetwork: true
  priorityClassName: system-node-critical
  securityContext:
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: etcd
      image: raftwire-etcd:3.7.4
      imagePullPolicy: IfNotPresent
      command:
        - etcd
        - --name=node-1
        - --data-dir=/var/lib/etcd
        - --listen-client-urls=https://127.0.0.1:2379,https://192.0.2.1:2379
        - --advertise-client-urls=https://192.0.2.1:2379
        - --listen-peer-urls=https://192.0.2.1:2380
        - --initial-advertise-peer-urls=https://192.0.2.1:2380
        - --initial-cluster=node-1=https://192.0.2.1:2380
        - --listen-metrics-urls=http://127.0.0.1:2381
        - --cert-file=/etc/kubernetes/pki/etcd/server.crt
        - --key-file=/etc/kubernetes/pki/etcd/server.key
        - --trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt
        - --client-cert-auth=true
        - --peer-cert-file=/etc/kubernetes/pki/etcd/peer.crt
        - --peer-key-file=/etc/kubernetes/pki/etcd/peer.key
        - --peer-trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt
        - --peer-client-cert-auth=true
        - --feature-gates=InitialCorruptCheck=true
        - --snapshot-count=10000
        - --watch-progress-notify-interval=5s
      resources:
        requests:
          cpu: 100m
          memory: 100Mi
      startupProbe:
        httpGet: { host: 127.0.0.1, port: 2381, path: /readyz }
        timeoutSeconds: 15
        failureThreshold: 24
      livenessProbe:
        httpGet: { host: 127.0.0.1, port: 2381, path: /livez }
        timeoutSeconds: 15
        failureThreshold: 8
      readinessProbe:
        httpGet: { host: 127.0.0.1, port: 2381, path: /readyz }
        timeoutSeconds: 15
        periodSeconds: 1
      volumeMounts:
        - { name: etcd-data, mountPath: /var/lib/etcd }
        - { name: etcd-certs, mountPath: /etc/kubernetes/pki/etcd, readOnly: true }
  volumes:
    - name: etcd-data
      hostPath: { path: /var/lib/etcd, type: DirectoryOrCreate }
    - name: etcd-certs
      hostPath: { path: /etc/kubernetes/pki/etcd, type: Directory }
