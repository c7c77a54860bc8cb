package rpc

import (
	"context"
	"fmt"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/auth"
)

func summarizeUsage(r *metastorepb.UsageResponse) string {
	text := fmt.Sprintf("%d keys, size %t;", r.Total.Keys, r.SizeBytes > 0)
	for _, p := range r.Prefixes {
		text += fmt.Sprintf(" %s=%d", p.Label(), p.Keys)
	}
	for _, keys := range [][]*metastorepb.KeyUsage{r.LargestKeys, r.MostRewrittenKeys} {
		text += ";"
		for _, k := range keys {
			text += fmt.Sprintf(" %s*%d", k.Key, k.Revisions)
		}
	}
	return text
}

func TestUsageCoversOnlyReadableKeysEvenWithoutLeaderOrSpace(t *testing.T) {
	a := serveAuthed(t, auth.TokenScheme{})
	root, user := a.as(t, "root", "top-secret"), a.as(t, "u", "secret") // u may read [a, c)
	for i, key := range []string{"a/x/1", "a/x/1", "b/\n", "c/1", "c/1", "c/1", "\xff\xff"} {
		must[*pb.PutResponse](t)(a.kv.Put(root, &pb.PutRequest{Key: []byte(key), Value: make([]byte, 1000+100*i)}))
	}
	a.alarm(t, pb.AlarmRequest_ACTIVATE)
	a.set(func(s *raftgroup.Status) { s.LeaderID = 0 })
	a.setFail(context.DeadlineExceeded)
	for _, c := range []struct {
		caller       context.Context
		prefix, want string
	}{
		{root, "", `4 keys, size true; c/=1 a/x/=1 (other keys)=1 b/=1; \xff\xff*1 c/1*3 b/\n*1 a/x/1*2; c/1*3 a/x/1*2`},
		{root, "\xff", `1 keys, size true; \xff=1; \xff\xff*1;`},
		{user, "", `2 keys, size false; a/x/=1 b/=1; b/\n*1 a/x/1*2; a/x/1*2`},
		{user, "b", `1 keys, size false; b/=1; b/\n*1;`},
		{user, "c", `0 keys, size false;;;`},
	} {
		r, err := metastorepb.NewUsageClient(a.raw).Get(c.caller, &metastorepb.UsageRequest{Prefix: []byte(c.prefix)})
		if err != nil {
			t.Fatal(err)
		}
		if got := summarizeUsage(r); got != c.want || !r.NoSpace {
			t.Errorf("prefix %q: got %s, want %s; NOSPACE is %t", c.prefix, got, c.want, r.NoSpace)
		}
	}
	_, err := metastorepb.NewUsageClient(a.raw).Get(root, &metastorepb.UsageRequest{Limit: 1001})
	if err == nil || !strings.Contains(err.Error(), "at most 1000") {
		t.Errorf("a limit that is too high: %v", err)
	}
}
