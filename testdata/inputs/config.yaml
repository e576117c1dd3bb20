name: one
data-dir: one.etcd
listen-client-urls: https://127.0.0.1:38029
advertise-client-urls: https://127.0.0.1:38029
listen-peer-urls: http://127.0.0.1:36575
initial-advertise-peer-urls: http://127.0.0.1:36575
initial-cluster: one=http://127.0.0.1:36575
enable-grpc-gateway: true
auto-compaction-mode: revision
auto-compaction-retention: "1000"
self-signed-cert-validity: 10
client-transport-security:
  auto-tls: true
