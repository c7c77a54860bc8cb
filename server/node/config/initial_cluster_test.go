package config

import "testing"

// FuzzInitialCluster checks that an accepted --initial-cluster contains this member and a URL for every
// member.
func FuzzInitialCluster(f *testing.F) {
	f.Add("a=http://localhost:2380", "a", "http://localhost:2380")
	f.Add("a=http://h:1,b=http://i:1,a=https://h:2", "a", "https://h:2,http://h:1")
	f.Add("=,==", "", "")
	f.Add("a=unix://x", "a", "unix://x")
	f.Fuzz(func(t *testing.T, list, name, advertise string) {
		c := Default()
		urls, err := ParseURLs("initial-advertise-peer-urls", advertise)
		if err != nil {
			return
		}
		c.Name, c.InitialCluster, c.AdvertisePeerURLs, c.StorageEngine = name, list, urls, EngineMemory
		if c.Validate() != nil {
			return
		}
		members, err := c.parseInitialCluster()
		if err != nil {
			return
		}
		if len(members[name]) != len(urls) {
			t.Fatalf("%q: this member, %q, has %q of %q", list, name, members[name], advertise)
		}
		for name, urls := range members {
			if name == "" || len(urls) == 0 {
				t.Fatalf("%q gives %q = %q", list, name, urls)
			}
		}
	})
}
