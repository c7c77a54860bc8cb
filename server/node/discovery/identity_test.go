package discovery

import (
	"errors"
	"fmt"
	"testing"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/raft/peer"
)

// A voter may lose its data before it has published its name.
func TestJoinerThatHasVoted(t *testing.T) {
	c := config.Default()
	self := peer.MemberInfo{ID: "a", PeerURLs: config.URLStrings(c.AdvertisePeerURLs)}
	others := []peer.MemberInfo{{ID: "1", Name: "m1"}, {ID: "2", Name: "m2"}}
	find := func() error {
		_, err := findOwnIdentity(t.Context(), &c, peer.ClusterInfo{ClusterID: "c", Members: append(others, self)})
		return err
	}
	if err := find(); err != nil {
		t.Errorf("a new voter: %v", err)
	}
	self.HasStarted = true
	var exitErr *exit.Error
	if err := find(); !errors.As(err, &exitErr) || exitErr.Code != exit.DataLost {
		t.Errorf("a voter that has taken part: %v", err)
	}
	self.IsLearner = true
	if err := find(); err != nil {
		t.Errorf("a learner that begins again: %v", err)
	}
}

func TestJoinerFindsAnySpellingOfItsURL(t *testing.T) {
	for _, c := range []struct {
		own    string
		listed []string
		// want is the index in listed, or -1 for an error.
		want int
	}{
		{"http://[fd00::1]:2380", []string{"http://[fd00::2]:2380", "http://[fd00:0:0:0::0001]:2380"}, 1},
		{"http://127.0.0.1:2380", []string{"http://localhost:2381", "http://localhost:2380"}, 1},
		{"http://localhost:2380", []string{"http://127.0.0.1:2380"}, 0},
		{"http://localhost:2380", []string{"http://127.0.0.1:2380", "http://localhost:2380"}, 1},
		{"http://[::1]:2380", []string{"http://[0::1]:2380", "http://[::01]:2380"}, -1},
		{"http://127.0.0.1:2380", []string{"https://127.0.0.1:2380", "http://127.0.0.2:2380"}, -1},
		{"unix://localhost:2380", []string{"unix://127.0.0.1:2380"}, -1},
	} {
		var info peer.ClusterInfo
		for i, u := range c.listed {
			info.Members = append(info.Members, peer.MemberInfo{ID: fmt.Sprint(i), PeerURLs: []string{u}})
		}
		m, err := findMemberByPeerURLs(t.Context(), info, []string{c.own})
		if err != nil {
			m.ID = "-1"
		}
		if m.ID != fmt.Sprint(c.want) {
			t.Errorf("%s in %v: got %s (%v), want %d", c.own, c.listed, m.ID, err, c.want)
		}
	}
}
