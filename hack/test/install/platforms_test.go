package install

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// The tests in this file check the installation manifests against the admission rules of Kubernetes
// platforms. The tests in operator/resources do the same for the objects that the operator creates.

// OpenShift assigns UIDs from a per-namespace range, and rejects pods that request other UIDs.
func TestOperatorDoesNotSetRunAsUser(t *testing.T) {
	d := template(t, "metastore").ofKind("Deployment")[0]
	security, _, _ := unstructured.NestedMap(d.Object, "spec", "template", "spec", "securityContext")
	if security["runAsNonRoot"] != true {
		t.Errorf("the operator may run as root: %v", security)
	}
	for _, field := range []string{"runAsUser", "runAsGroup", "fsGroup"} {
		if strings.Contains(text(t, d), field) {
			t.Errorf("the Deployment names a %s", field)
		}
	}
}

// AKS Automatic rejects containers without probes, and Services that share a selector and port.
func TestAKSAutomaticAdmitsTheOperator(t *testing.T) {
	rendered := kustomize(t, "config/default")
	containers, _, _ := unstructured.NestedSlice(rendered.ofKind("Deployment")[0].Object, "spec", "template", "spec", "containers")
	for _, c := range containers {
		if c := c.(map[string]any); c["livenessProbe"] == nil || c["readinessProbe"] == nil {
			t.Errorf("the container %v has no probes", c["name"])
		}
	}
	if services := rendered.ofKind("Service"); len(containers) != 1 || len(services) != 1 {
		t.Errorf("%d containers and %d Services", len(containers), len(services))
	}
}

// A NetworkPolicy applies to the pod's port, not the Service's. OpenShift's DNS pods listen on 5353.
func TestNetworkPolicyAllowsDNS(t *testing.T) {
	policy := template(t, "metastore", allOptionalObjectsArgs...).ofKind("NetworkPolicy")[0]
	rules, _, _ := unstructured.NestedSlice(policy.Object, "spec", "egress")
	for _, port := range []string{"53", "5353"} {
		for _, protocol := range []string{"UDP", "TCP"} {
			if !slices.ContainsFunc(rules, func(rule any) bool {
				return rule.(map[string]any)["to"] == nil &&
					strings.Contains(fmt.Sprint(rule), fmt.Sprintf("map[port:%s protocol:%s]", port, protocol))
			}) {
				t.Errorf("the operator may not reach port %s by %s", port, protocol)
			}
		}
	}
}

// OpenShift's user workload Prometheus ignores namespaceSelector, and an alert sees only the metrics of its
// own namespace.
func TestPerNamespaceMonitors(t *testing.T) {
	rendered := template(t, "metastore", append(allOptionalObjectsArgs, "--set", "monitoring.namespaces={team-a,team-b}")...)
	for _, space := range []string{"team-a", "team-b"} {
		monitor := rendered["PodMonitor "+space+"/metastore-operator-members"]
		if monitor == nil || rendered["PrometheusRule "+space+"/metastore-operator"] == nil {
			t.Fatalf("%s lacks monitors or alerts: %v", space, rendered.keys())
		}
		if _, selects, _ := unstructured.NestedMap(monitor.Object, "spec", "namespaceSelector"); selects {
			t.Errorf("the monitor in %s looks into other namespaces, too", space)
		}
	}
	if len(rendered.ofKind("PodMonitor")) != 2 || rendered["PrometheusRule "+namespace+"/metastore-operator"] == nil {
		t.Errorf("members are scraped twice, or the operator has no alerts: %v", rendered.keys())
	}
}
