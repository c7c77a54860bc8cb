package httpapi

import (
	"encoding/json"
	"expvar"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"go.etcd.io/etcd/pkg/v3/runtime"
)

// serveExpvars serves the process's expvar variables, plus etcd's file_descriptor_limit and raft.status.
// Those two are not registered with package expvar, because its variables are global and a process may run
// several servers.
func (e *Endpoints) serveExpvars(w http.ResponseWriter, _ *http.Request) {
	var lines []string
	expvar.Do(func(v expvar.KeyValue) { lines = append(lines, fmt.Sprintf("%q: %s", v.Key, v.Value)) })
	for name, value := range map[string]any{"file_descriptor_limit": fileDescriptorLimit(), "raft.status": e.raftStatus()} {
		if b, err := json.Marshal(value); err == nil {
			lines = append(lines, fmt.Sprintf("%q: %s", name, b))
		}
	}
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	fmt.Fprintf(w, "{\n%s\n}\n", strings.Join(lines, ",\n"))
}

func fileDescriptorLimit() uint64 {
	n, _ := runtime.FDLimit() // n is 0 if the limit is unknown
	return n
}

type raftStatus struct {
	ID      string `json:"id"`
	Term    uint64 `json:"term"`
	Commit  uint64 `json:"commit"`
	Lead    string `json:"lead"`
	State   string `json:"raftState"`
	Applied uint64 `json:"applied"`
}

func (e *Endpoints) raftStatus() raftStatus {
	st := e.opts.Member.Status()
	hex := func(id uint64) string { return strconv.FormatUint(id, 16) }
	name := "StateFollower"
	if st.IsLeader() {
		name = "StateLeader"
	}
	return raftStatus{ID: hex(st.ID), Term: st.Term, Commit: st.CommitIndex, Lead: hex(st.LeaderID), State: name, Applied: st.AppliedIndex}
}
