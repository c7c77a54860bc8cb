package config

import (
	"log/slog"
	"testing"
)

// With the SetMemberLocalAddr feature gate, connections to peers originate from an advertised peer address.
func TestLocalAddress(t *testing.T) {
	for urls, want := range map[string]string{
		"http://member.test:2380,http://127.0.0.1:2380,http://10.0.0.1:2380,http://10.0.0.2:2380": "10.0.0.1",
		"https://[fd00::1]:2380": "fd00::1",
		"http://member.test:2380,http://localhost:2380,http://0.0.0.0:2380": "<nil>",
	} {
		c := Default()
		c.Logger = slog.New(slog.DiscardHandler)
		var err error
		if c.AdvertisePeerURLs, err = ParseURLs("initial-advertise-peer-urls", urls); err != nil {
			t.Fatal(err)
		}
		if got := c.PeerSourceAddress(); got != nil {
			t.Errorf("without the gate, %s gives %s", urls, got)
		}
		if err := c.FeatureGates.Set("SetMemberLocalAddr=true"); err != nil {
			t.Fatal(err)
		}
		if got := c.PeerSourceAddress().String(); got != want {
			t.Errorf("%s gives %s, want %s", urls, got, want)
		}
	}
}
