# For kubeadm init --config: a control plane that uses the keyspace from kubeadm.yaml.
# The files below must exist on the machine. Copy them from the Secret kubeadm-keyspace.
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
etcd:
  external:
    endpoints:   # the entry of status.endpoints with your domain
    - https://default-kubeadm-lsjvtvlknanogqtr.stores.example.org:2379
    caFile: /etc/kubernetes/store/ca.crt
    certFile: /etc/kubernetes/store/tls.crt
    keyFile: /etc/kubernetes/store/tls.key
