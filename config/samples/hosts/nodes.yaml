# Exposes the cluster to control planes that run on separate machines, such as kubeadm and k3s.
# Requires the cluster "tenants" from keyspace.yaml with the domain stores.example.org in
# spec.keyspaces.domains, and a Kubernetes cluster that supports LoadBalancer Services.
# Point a DNS record for *.stores.example.org at this Service's external address.
apiVersion: v1
kind: Service
metadata:
  name: tenants-nodes
  namespace: default
spec:
  type: LoadBalancer
  selector:
    app.kubernetes.io/part-of: metastore
    app.kubernetes.io/instance: tenants
    app.kubernetes.io/component: member
  ports:
  - name: client
    port: 2379
    targetPort: client
