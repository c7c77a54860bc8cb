// Package kubeobject decodes the keys and values that kube-apiserver stores, as far as package keyrecovery needs
// them. It reads protobuf by field number, which Kubernetes never changes, so it needs none of Kubernetes' types.
package kubeobject

import "strings"

// These are resources that need special care, as they appear in keys.
const (
	Namespaces     = "namespaces"
	Pods           = "pods"
	EndpointSlices = "endpointslices"
	Services       = "services/specs"
	IPAddresses    = "ipaddresses"
	PVs            = "persistentvolumes"
	PVCs           = "persistentvolumeclaims"
	Leases         = "leases"
	CRDs           = "apiextensions.k8s.io/customresourcedefinitions"
	APIServices    = "apiregistration.k8s.io/apiservices"
)

// Root is kube-apiserver's --etcd-prefix, with a trailing slash.
type Root string

// NewRoot normalizes a prefix as kube-apiserver does.
func NewRoot(prefix string) Root {
	return Root(strings.TrimSuffix("/"+strings.Trim(prefix, "/"), "/") + "/")
}

// Path identifies an object. Namespace is empty if the object is cluster-scoped.
type Path struct{ Resource, Namespace, Name string }

// Parse returns the object that a key holds. ok is false if the key is not that of an object.
func (r Root) Parse(key string) (p Path, ok bool) {
	rest, ok := strings.CutPrefix(key, string(r))
	if !ok {
		return p, false
	}
	segments := strings.Split(rest, "/")
	n := 1
	if strings.Contains(segments[0], ".") || segments[0] == "services" {
		n = 2
	}
	switch len(segments) - n {
	case 1:
	case 2:
		p.Namespace = segments[n]
	default:
		return p, false
	}
	p.Resource = strings.Join(segments[:n], "/")
	p.Name = segments[len(segments)-1]
	return p, true
}

// Key is the inverse of Parse.
func (r Root) Key(p Path) string {
	if p.Namespace == "" {
		return string(r) + p.Resource + "/" + p.Name
	}
	return string(r) + p.Resource + "/" + p.Namespace + "/" + p.Name
}

// CRD returns the CRD of a custom resource. ok is false for a built-in resource.
func (p Path) CRD() (crd Path, ok bool) {
	group, plural, _ := strings.Cut(p.Resource, "/")
	isCustom := strings.Contains(group, ".") && p.Resource != CRDs && p.Resource != APIServices
	return Path{Resource: CRDs, Name: plural + "." + group}, isCustom
}
