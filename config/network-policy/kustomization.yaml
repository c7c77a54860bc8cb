# Restricts the operator's ingress and egress traffic.
resources:
- network_policy.yaml
