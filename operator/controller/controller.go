// Package controller exports what the operator's main package needs to set up its manager: the reconciler for
// each custom resource, the requeue intervals, and the cache options.
//
// Each custom resource has its own subpackage. All of them share the packages kube and inputs, and their
// imports point in one direction: restore and keyspace import cluster, which imports schedule and backup.
// Importing this package also registers all of their metrics. The envtest suite for all controllers is in
// controllertest.
package controller

import (
	"time"

	"metastore.io/metastore/operator/controller/backup"
	"metastore.io/metastore/operator/controller/cluster"
	"metastore.io/metastore/operator/controller/keyspace"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/controller/restore"
	"metastore.io/metastore/operator/controller/schedule"
)

type (
	// ClusterReconciler reconciles MetaStoreClusters.
	ClusterReconciler = cluster.Reconciler
	// BackupReconciler reconciles MetaStoreBackups.
	BackupReconciler = backup.Reconciler
	// ScheduleReconciler reconciles MetaStoreBackupSchedules.
	ScheduleReconciler = schedule.Reconciler
	// RestoreReconciler reconciles MetaStoreRestores.
	RestoreReconciler = restore.Reconciler
	// KeyspaceReconciler reconciles MetaStoreKeyspaces.
	KeyspaceReconciler = keyspace.Reconciler
	// RequeueIntervals configures how soon a reconciler revisits an object.
	RequeueIntervals = kube.RequeueIntervals
)

// DefaultRequeueIntervals returns the requeue intervals that the controllers use in production.
func DefaultRequeueIntervals() RequeueIntervals {
	return RequeueIntervals{
		DelayAfterChange: 50 * time.Millisecond, WaitingPollInterval: 2 * time.Second, IdlePollInterval: 15 * time.Second,
		InitialErrorBackoff: 100 * time.Millisecond, MaxErrorBackoff: 15 * time.Second,
	}
}

// KeyspaceRequeueIntervals returns the production requeue intervals of the keyspace controller. They are
// longer than the defaults, because there may be thousands of keyspaces to poll.
func KeyspaceRequeueIntervals() RequeueIntervals {
	p := DefaultRequeueIntervals()
	p.WaitingPollInterval = 15 * time.Second
	p.IdlePollInterval = 5 * time.Minute
	return p
}
