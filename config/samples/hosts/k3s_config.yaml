# /etc/rancher/k3s/config.yaml for a k3s server that uses the keyspace from k3s.yaml.
# The files below must exist on the machine. Copy them from the Secret k3s-keyspace.
datastore-endpoint: https://default-k3s-tzxq4mv7exfmoo27.stores.example.org:2379   # the entry of status.endpoints with your domain
datastore-cafile: /etc/rancher/k3s/store/ca.crt
datastore-certfile: /etc/rancher/k3s/store/tls.crt
datastore-keyfile: /etc/rancher/k3s/store/tls.key
