# A control plane backed by the keyspace "blue" from keyspace.yaml: one kube-apiserver, without
# nodes. For another tenant, replace blue everywhere.
#
# Replace change-me with a long random token, unique to each tenant: it grants admin access to
# the control plane. Also create the key that signs its service account tokens:
#
#   openssl genrsa 2048 | kubectl create secret generic blue-service-account --from-file=sa.key=/dev/stdin
apiVersion: v1
kind: Secret
metadata:
  name: blue-tokens
stringData:
  tokens.csv: |
    change-me,admin,admin,system:masters
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: blue
spec:
  selector:
    matchLabels: {control-plane: blue}
  template:
    metadata:
      labels: {control-plane: blue}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      containers:
      - name: kube-apiserver
        image: registry.k8s.io/kube-apiserver:v1.35.0
        command:
        - kube-apiserver
        - --etcd-servers=$(STORE)
        - --etcd-cafile=/store/ca.crt
        - --etcd-certfile=/store/tls.crt
        - --etcd-keyfile=/store/tls.key
        - --secure-port=6443
        - --cert-dir=/tmp/certificates
        - --authorization-mode=RBAC
        - --token-auth-file=/tokens/tokens.csv
        - --service-account-issuer=https://kubernetes.default.svc
        - --service-account-key-file=/service-account/sa.key
        - --service-account-signing-key-file=/service-account/sa.key
        - --service-cluster-ip-range=10.96.0.0/16
        env:
        - name: STORE
          valueFrom: {secretKeyRef: {name: blue-keyspace, key: endpoint}}
        ports:
        - {name: api, containerPort: 6443}
        readinessProbe:
          httpGet: {path: /readyz, port: api, scheme: HTTPS}
        resources:
          requests: {cpu: 50m, memory: 256Mi}
        volumeMounts:
        - {name: store, mountPath: /store, readOnly: true}
        - {name: service-account, mountPath: /service-account, readOnly: true}
        - {name: tokens, mountPath: /tokens, readOnly: true}
        - {name: temporary, mountPath: /tmp}
      volumes:
      - name: store
        secret:
          secretName: blue-keyspace
          items:   # not ca.key, which can issue client certificates for the keyspace
          - {key: ca.crt, path: ca.crt}
          - {key: tls.crt, path: tls.crt}
          - {key: tls.key, path: tls.key}
      - name: service-account
        secret: {secretName: blue-service-account}
      - name: tokens
        secret: {secretName: blue-tokens}
      - name: temporary
        emptyDir: {}
