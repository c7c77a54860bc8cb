package discovery

import (
	"errors"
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
		_, err := findOwnIdentity(&c, peer.ClusterInfo{ClusterID: "c", Members: append(others, self)})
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
