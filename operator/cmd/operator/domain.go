package main

import "strings"

// defaultClusterDomain is the default DNS domain of a Kubernetes cluster.
const defaultClusterDomain = "cluster.local"

// domainFromResolvConf extracts the cluster's DNS domain from a pod's resolv.conf, whose search list contains
// svc.DOMAIN.
func domainFromResolvConf(resolvConf string) string {
	for line := range strings.Lines(resolvConf) {
		words := strings.Fields(line)
		if len(words) == 0 || words[0] != "search" {
			continue
		}
		for _, name := range words[1:] {
			if domain, ok := strings.CutPrefix(strings.TrimSuffix(name, "."), "svc."); ok {
				return domain
			}
		}
	}
	return defaultClusterDomain
}
