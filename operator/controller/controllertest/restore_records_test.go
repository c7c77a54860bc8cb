package controllertest

import (
	"context"
	"sync"
	"sync/atomic"

	. "github.com/onsi/ginkgo/v2"
	corev1 "k8s.io/api/core/v1"

	"metastore.io/metastore/operator/member"
)

// fakeRecords keeps restore records in memory.
type fakeRecords struct {
	sync.Map
	// blocked is a lock that a spec holds to make writes of restore records wait.
	blocked sync.Mutex
	// attempted is set when the first write arrives.
	attempted atomic.Bool
}

func (r *fakeRecords) IsRestoreRecorded(_ context.Context, _ []string, keyspace, request string) (bool, error) {
	_, found := r.Load([2]string{keyspace, request})
	return found, nil
}

func (r *fakeRecords) RecordRestore(_ context.Context, _ []string, keyspace, request string) error {
	r.attempted.Store(true)
	r.blocked.Lock()
	defer r.blocked.Unlock()
	r.Store([2]string{keyspace, request}, true)
	return nil
}

func (f *fixture) restoreRecords(c member.Credentials) member.RestoreRecorder {
	if f.realMember != "" {
		return realMembers(c)
	}
	return &f.records
}

// dropRestoreAnnotations leaves the PVCs as disaster recovery creates them: with the data, but without the
// annotations that list completed restores.
func (f *fixture) dropRestoreAnnotations() {
	GinkgoHelper()
	for _, pvc := range f.pvcs() {
		patchObject(f.ctx, &pvc, func(c *corev1.PersistentVolumeClaim) {
			delete(c.Annotations, "metastore.io/carried-out")
			delete(c.Annotations, "metastore.io/keyspaces-restored")
		})
	}
}
