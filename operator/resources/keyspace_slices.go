package resources

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
)

// keyspacesPerEndpointSlice is the maximum number of endpoints, one per keyspace, in an EndpointSlice. It is
// a tenth of the Kubernetes limit, so that adding a keyspace rewrites only a small object.
const keyspacesPerEndpointSlice = 100

// maxKeyspacesInEndpoints keeps the Endpoints object, which cannot be split, well below the size limit of an object.
const maxKeyspacesInEndpoints = 5000

// KeyspacesService builds the Service that gives each keyspace a DNS name. It has no selector, because
// Kubernetes would then publish one name per pod. KeyspaceEndpointSlices builds its endpoints.
func (b Builder) KeyspacesService() *corev1.Service {
	meta := b.objectMeta(KeyspacesServiceName(b.cluster.Name))
	meta.Labels[corev1.IsHeadlessService] = ""
	return &corev1.Service{
		TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: "Service"},
		ObjectMeta: meta,
		Spec:       corev1.ServiceSpec{ClusterIP: corev1.ClusterIPNone, Ports: []corev1.ServicePort{servicePort("client", ClientPort)}},
	}
}

// KeyspaceEndpointSlices builds the EndpointSlices of KeyspacesService. They resolve each keyspace's DNS name
// to the client Service's addresses, one per IP family. Pod addresses are unsuitable, because they can change
// while the operator is down, and may then belong to a member of another cluster.
//
// Each keyspace stays in the existing EndpointSlice that already lists it, so that adding a keyspace changes
// only one slice.
func (b Builder) KeyspaceEndpointSlices(existing []discoveryv1.EndpointSlice, keyspaces, addresses []string) []*discoveryv1.EndpointSlice {
	var out []*discoveryv1.EndpointSlice
	for _, address := range addresses {
		family := discoveryv1.AddressTypeIPv4
		if strings.Contains(address, ":") {
			family = discoveryv1.AddressTypeIPv6
		}
		prefix := KeyspacesServiceName(b.cluster.Name) + "-" + strings.ToLower(string(family)) + "-"
		assigned := assignToEndpointSlices(keyspacesBySliceNumber(existing, prefix), keyspaces)
		for _, i := range slices.Sorted(maps.Keys(assigned)) {
			out = append(out, b.keyspaceEndpointSlice(prefix+strconv.Itoa(i), family, assigned[i], address))
		}
	}
	return out
}

func (b Builder) keyspaceEndpointSlice(
	name string, family discoveryv1.AddressType, keyspaces []string, address string,
) *discoveryv1.EndpointSlice {
	meta := b.objectMeta(name)
	for label, value := range KeyspaceEndpointSliceLabels(b.cluster) {
		meta.Labels[label] = value
	}
	// Mark the slice as headless so that kube-proxy ignores it. kube-proxy cannot route one Service to the
	// address of another Service.
	meta.Labels[corev1.IsHeadlessService] = ""
	port := int32(ClientPort)
	protocol := corev1.ProtocolTCP
	ready := true
	portName := "client"
	s := &discoveryv1.EndpointSlice{
		TypeMeta:   metav1.TypeMeta{APIVersion: "discovery.k8s.io/v1", Kind: "EndpointSlice"},
		ObjectMeta: meta, AddressType: family,
		Ports: []discoveryv1.EndpointPort{{Name: &portName, Port: &port, Protocol: &protocol}},
	}
	for _, keyspace := range slices.Sorted(slices.Values(keyspaces)) {
		s.Endpoints = append(s.Endpoints, discoveryv1.Endpoint{
			Addresses: []string{address}, Hostname: &keyspace, Conditions: discoveryv1.EndpointConditions{Ready: &ready},
		})
	}
	return s
}

// KeyspaceEndpoints builds the Endpoints of KeyspacesService from its EndpointSlices, which kube-dns ignores
// (https://github.com/kubernetes/dns/issues/504). It returns nil if there is no address.
//
//nolint:staticcheck // Endpoints are deprecated, but kube-dns reads nothing else.
func (b Builder) KeyspaceEndpoints(all []*discoveryv1.EndpointSlice) *corev1.Endpoints {
	var addresses []corev1.EndpointAddress
	for _, s := range all {
		for _, e := range s.Endpoints {
			// Endpoints have only the primary IP family.
			if s.AddressType == all[0].AddressType && len(addresses) < maxKeyspacesInEndpoints {
				addresses = append(addresses, corev1.EndpointAddress{IP: e.Addresses[0], Hostname: *e.Hostname})
			}
		}
	}
	if len(addresses) == 0 {
		return nil
	}
	meta := b.objectMeta(KeyspacesServiceName(b.cluster.Name))
	meta.Labels[corev1.IsHeadlessService] = ""
	meta.Labels[discoveryv1.LabelSkipMirror] = "true"
	return &corev1.Endpoints{
		TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Endpoints"}, ObjectMeta: meta,
		Subsets: []corev1.EndpointSubset{{
			Addresses: addresses, Ports: []corev1.EndpointPort{{Name: "client", Port: ClientPort, Protocol: corev1.ProtocolTCP}},
		}},
	}
}

// KeyspaceEndpointSliceLabels returns the selector labels for the operator's EndpointSlices of KeyspacesService.
func KeyspaceEndpointSliceLabels(c *v1alpha1.MetaStoreCluster) map[string]string {
	return map[string]string{
		discoveryv1.LabelServiceName: KeyspacesServiceName(c.Name), discoveryv1.LabelManagedBy: FieldManager, labelManagedBy: FieldManager,
	}
}

// keyspacesBySliceNumber returns the keyspaces that the existing EndpointSlices list, keyed by the number N
// in the slice name "<prefix>N". Slices with other names are ignored.
func keyspacesBySliceNumber(existing []discoveryv1.EndpointSlice, prefix string) map[int][]string {
	out := map[int][]string{}
	for i := range existing {
		number, ours := strings.CutPrefix(existing[i].Name, prefix)
		n, err := strconv.Atoi(number)
		if !ours || err != nil || n < 0 {
			continue
		}
		for _, e := range existing[i].Endpoints {
			if e.Hostname != nil {
				out[n] = append(out[n], *e.Hostname)
			}
		}
	}
	return out
}

// assignToEndpointSlices distributes keyspaces over numbered EndpointSlices. Each keyspace stays in its
// current slice, and new ones go to the first slices that are not full.
func assignToEndpointSlices(current map[int][]string, keyspaces []string) map[int][]string {
	unassigned := map[string]bool{}
	for _, k := range keyspaces {
		unassigned[k] = true
	}
	out := map[int][]string{}
	for _, i := range slices.Sorted(maps.Keys(current)) {
		for _, k := range current[i] {
			if unassigned[k] && len(out[i]) < keyspacesPerEndpointSlice {
				out[i] = append(out[i], k)
				delete(unassigned, k)
			}
		}
	}
	i := 0
	for _, k := range slices.Sorted(maps.Keys(unassigned)) {
		for len(out[i]) >= keyspacesPerEndpointSlice {
			i++
		}
		out[i] = append(out[i], k)
	}
	return out
}
