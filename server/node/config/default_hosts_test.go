package config

import (
	"net/url"
	"slices"
	"testing"
)

func TestAdvertisedNamesAreKnownHostsButAddressesAreNot(t *testing.T) {
	c := Config{AdvertiseClientURLs: []url.URL{{Host: "m0.test:2379"}, {Host: "10.0.0.1:2379"}, {Host: "[::1]:2379"}}}
	if got := c.KnownDefaultKeyspaceHosts(); !slices.Equal(got, []string{"localhost", "m0.test"}) {
		t.Errorf("the known hosts are %v", got)
	}
}

func TestInvalidUnknownHostSettingsAreRefused(t *testing.T) {
	for _, c := range []Config{
		{RejectUnknownHosts: true}, {DefaultKeyspaceHosts: "a.test:2379"}, {DefaultKeyspaceHosts: "a.test,*"},
	} {
		if c.validateDefaultKeyspaceHosts() == nil {
			t.Errorf("hosts %q with rejection %t were accepted", c.DefaultKeyspaceHosts, c.RejectUnknownHosts)
		}
	}
}
