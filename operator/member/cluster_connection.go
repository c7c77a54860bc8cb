package member

import (
	"metastore.io/metastore/api/v1alpha1"
)

// ClusterConnection tells other controllers how to connect to the members of a cluster.
type ClusterConnection struct {
	// Endpoints holds the client URLs of the voting members that were ready at the cluster's last reconcile,
	// or of all voting members if none was ready. Learners are excluded, because they reject most RPCs.
	Endpoints   []string
	Credentials Credentials
	// ClientTLSMode is the weakest client TLS mode among the members: Disabled if any member has no TLS, and
	// Required only if every member requires it.
	ClientTLSMode v1alpha1.TLSMode
	// CABundle holds the PEM-encoded CAs that verify the members' server certificates. It is empty without
	// TLS.
	CABundle []byte
}
