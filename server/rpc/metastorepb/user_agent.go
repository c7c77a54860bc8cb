package metastorepb

// AdminUserAgent is the gRPC user agent of MetaStore's administration tools, backups and replicas. They send the
// host that they were given, so a member with --reject-unknown-hosts serves them under any host. It grants no
// permission.
const AdminUserAgent = "metastore-admin"
