package plugin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plugin/advice"
	"metastore.io/metastore/operator/plugin/kubeapi"
)

const backupLongHelp = `Create a MetaStoreBackup and wait for it to complete. Retention policies do not delete it.

By default, the backup uses the destination and encryption settings of the cluster's schedule, or
of its latest backup. To use a new bucket, create a MetaStoreBackup or a schedule yourself.`

type backupFlags struct {
	waitFlags
	keyspaceName, scheduleName, pvcName string
	pvcSize                             sizeFlag
}

func (s *cliSession) newBackupCommand() *cobra.Command {
	var o backupFlags
	cmd := s.newSubcommand("backup", "Back up a cluster or a keyspace now", func(ctx context.Context, name string) error {
		target, err := s.findBackupTarget(ctx, name, o.keyspaceName)
		if err != nil {
			return err
		}
		settings, err := s.resolveBackupSettings(ctx, target, &o)
		if err != nil {
			return err
		}
		return s.createBackup(ctx, o.waitFlags, target, settings)
	})
	cmd.Long = backupLongHelp
	fs := cmd.Flags()
	fs.StringVar(&o.keyspaceName, "keyspace", "", "Back up only this MetaStoreKeyspace.")
	fs.StringVar(&o.scheduleName, "schedule", "", "Use the destination and encryption settings of this MetaStoreBackupSchedule.")
	fs.StringVar(&o.pvcName, "claim", "", "Store the backup unencrypted in this PersistentVolumeClaim.")
	fs.Var(&o.pvcSize, "claim-size", "If the PVC does not exist, create it with this size, such as 20Gi.")
	o.addToFlagSet(fs)
	cmd.MarkFlagsMutuallyExclusive("schedule", "claim")
	return cmd
}

// findBackupTarget returns the keyspace to back up if one is named, and otherwise the cluster. It fails if
// the object does not exist.
func (s *cliSession) findBackupTarget(ctx context.Context, cluster, keyspace string) (backupTarget, error) {
	if keyspace != "" {
		_, err := s.findKeyspace(ctx, cluster, keyspace)
		return backupTarget{keyspaceName: keyspace}, err
	}
	c, err := s.findCluster(ctx, cluster)
	if err != nil {
		return backupTarget{}, err
	}
	return backupTarget{clusterName: c.Name}, nil
}

// findKeyspace returns the named MetaStoreKeyspace. It does not read the cluster, because a tenant may lack
// the permission to do so.
func (s *cliSession) findKeyspace(ctx context.Context, cluster, name string) (*v1alpha1.MetaStoreKeyspace, error) {
	k, err := kubeapi.Keyspaces.Get(ctx, s.kubeClient, s.namespace, name)
	if err != nil {
		return nil, fmt.Errorf("%w; check the MetaStoreKeyspace name (--keyspace) and its namespace (-n)", err)
	}
	if cluster != "" && k.Spec.ClusterRef.Name != cluster {
		return nil, fmt.Errorf("keyspace %s belongs to cluster %s, not to %s; omit the cluster name", name, k.Spec.ClusterRef.Name, cluster)
	}
	return k, nil
}

func (s *cliSession) resolveBackupSettings(
	ctx context.Context, target backupTarget, o *backupFlags,
) (settings v1alpha1.BackupSettings, err error) {
	switch {
	case o.pvcName != "":
		settings.Destination.PVC = &v1alpha1.PVCDestination{ClaimName: o.pvcName}
		if o.pvcSize.quantity != nil {
			settings.Destination.PVC.Create = &v1alpha1.CreatedClaim{Size: *o.pvcSize.quantity}
		}
		return settings, nil
	case o.pvcSize.quantity != nil:
		return settings, errors.New("--claim-size requires --claim")
	case o.scheduleName != "":
		schedule, err := kubeapi.Schedules.Get(ctx, s.kubeClient, s.namespace, o.scheduleName)
		if err != nil {
			return settings, err
		}
		return schedule.Spec.Template.Spec.BackupSettings, nil
	}
	backups, schedules, err := s.listBackups(ctx, target)
	if err != nil {
		return settings, err
	}
	complete := (&advice.ObservedCluster{Backups: backups}).CompleteBackups()
	active := slices.DeleteFunc(slices.Clone(schedules), func(s v1alpha1.MetaStoreBackupSchedule) bool { return s.Spec.Suspend })
	if len(active) > 0 {
		schedules = active
	}
	switch {
	case len(schedules) > 0:
		s.logf("Using the settings of schedule %s.", schedules[0].Name)
		return schedules[0].Spec.Template.Spec.BackupSettings, nil
	case len(complete) > 0:
		s.logf("Using the settings of backup %s.", complete[0].Name)
		return complete[0].Spec.BackupSettings, nil
	}
	return settings, fmt.Errorf(
		"%s has no schedule or backup to copy a destination from; specify a PVC, for example --claim=backups --claim-size=20Gi", target)
}

// newObjectMeta returns the metadata for a new object, whose generated name includes the current time.
func (s *cliSession) newObjectMeta(kind, prefix string) (metav1.TypeMeta, metav1.ObjectMeta) {
	// Truncate the prefix, because the generated name of a MetaStoreRestore must not exceed 50 characters.
	const maxPrefix = 28
	prefix = strings.TrimRight(prefix[:min(len(prefix), maxPrefix)], "-.")
	return metav1.TypeMeta{APIVersion: v1alpha1.GroupVersion.String(), Kind: kind},
		metav1.ObjectMeta{Namespace: s.namespace, GenerateName: prefix + time.Now().UTC().Format("-20060102-1504-")}
}

func (s *cliSession) createBackup(ctx context.Context, w waitFlags, target backupTarget, settings v1alpha1.BackupSettings) error {
	b := &v1alpha1.MetaStoreBackup{
		Spec: v1alpha1.MetaStoreBackupSpec{ClusterRef: v1alpha1.ClusterRef{Name: target.clusterName}, BackupSettings: settings},
	}
	if target.keyspaceName != "" {
		b.Spec.KeyspaceRef = &v1alpha1.KeyspaceRef{Name: target.keyspaceName}
	}
	b.TypeMeta, b.ObjectMeta = s.newObjectMeta(v1alpha1.KindMetaStoreBackup, target.name())
	b, err := kubeapi.Backups.Create(ctx, s.kubeClient, b)
	if err != nil {
		return err
	}
	name := b.Name
	if !w.shouldWait {
		return printResult(s.Out, "Backup %s was requested.", name)
	}
	s.logf("Creating backup %s of %s.", name, target)
	err = s.waitForCondition(ctx, w, waitTarget{
		displayName: "backup " + name, inspectCommand: s.formatKubectlCommand(s.namespace, "describe", "metastorebackup", name),
		conditionType: v1alpha1.ConditionComplete,
		readConditions: func(ctx context.Context) (_ []metav1.Condition, err error) {
			if b, err = kubeapi.Backups.Get(ctx, s.kubeClient, s.namespace, name); err != nil {
				return nil, err
			}
			return b.Status.Conditions, nil
		},
	})
	if err != nil {
		return withDescribeHint(err, s.formatKubectlCommand(s.namespace, "describe", "metastorebackup", name))
	}
	if m := b.Status.Manifest; m != nil {
		return printResult(s.Out, "Backup %s is complete: revision %d, %s, in %s.", name, m.Revision,
			formatSize(m.StoredBytes), b.Status.Location)
	}
	return printResult(s.Out, "Backup %s is complete.", name)
}

// sizeFlag is a pflag.Value that holds a size in bytes as a Kubernetes quantity.
type sizeFlag struct {
	// quantity is nil if the flag is not set.
	quantity *resource.Quantity
}

func (f *sizeFlag) Type() string { return "size" }

func (f *sizeFlag) String() string {
	if f.quantity == nil {
		return ""
	}
	return f.quantity.String()
}

func (f *sizeFlag) Set(text string) error {
	q, err := resource.ParseQuantity(text)
	if err != nil || q.Value() < 1<<20 {
		return errors.New("must be a size of at least 1Mi, such as 512Mi or 20Gi")
	}
	f.quantity = &q
	return nil
}
