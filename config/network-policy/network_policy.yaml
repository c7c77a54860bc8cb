apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: metastore-operator
  namespace: metastore-system
  labels:
    app.kubernetes.io/name: metastore-operator
    app.kubernetes.io/instance: metastore
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: metastore-operator
      app.kubernetes.io/instance: metastore
  policyTypes: [Ingress, Egress]
  ingress:
  - ports:
    - port: metrics
  - ports:
    - port: health
  egress:
  # DNS. OpenShift's DNS pods listen on port 5353, and NetworkPolicies match the pod's port.
  - ports:
    - {port: 53, protocol: UDP}
    - {port: 53, protocol: TCP}
    - {port: 5353, protocol: UDP}
    - {port: 5353, protocol: TCP}
  # The API server, which cannot be matched by a selector.
  - ports:
    - port: 443
    - port: 6443
  # Archiver pods, which report their progress.
  - ports:
    - port: 2381
    to:
    - namespaceSelector: {}
      podSelector:
        matchLabels:
          app.kubernetes.io/managed-by: metastore-operator
          app.kubernetes.io/component: archiver
  # Members.
  - ports:
    - port: 2379
    to:
    - namespaceSelector: {}
      podSelector:
        matchLabels:
          app.kubernetes.io/managed-by: metastore-operator
