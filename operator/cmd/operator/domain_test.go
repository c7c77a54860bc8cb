package main

import "testing"

func TestDomainFromResolvConf(t *testing.T) {
	for text, want := range map[string]string{
		"nameserver 10.96.0.10\nsearch metastore-system.svc.kube.test svc.kube.test kube.test\noptions ndots:5\n": "kube.test",
		"search example.org\n": "cluster.local",
		"":                     "cluster.local",
	} {
		if got := domainFromResolvConf(text); got != want {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}
