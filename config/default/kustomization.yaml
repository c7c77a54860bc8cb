# Installs the operator in the metastore-system namespace:
#   kubectl apply --server-side -k config/default
resources:
- ../crd
- ../rbac
- ../manager
