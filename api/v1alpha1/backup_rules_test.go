package v1alpha1_test

import (
	"context"
	"testing"

	"sigs.k8s.io/controller-runtime/pkg/client"
)

// kindCase creates an object of a kind other than MetaStoreCluster, and optionally updates it. wantErr
// applies to the last of these steps.
type kindCase struct {
	kind, name     string
	before, change []string
	wantErr        []string
}

func init() {
	minimalSpecs["MetaStoreBackup"] = "{clusterRef: {name: store}, destination: {pvc: {claimName: backups}}}"
	minimalSpecs["MetaStoreBackupSchedule"] = "{schedule: '0 3 * * *', template: {spec: " + minimalSpecs["MetaStoreBackup"] + "}}"
}

func (j *ruleChecker) otherKind(t *testing.T, c client.Client, tc kindCase) {
	ctx := context.Background()
	o := manifestOf(t, tc.kind, tc.before...)
	if tc.change == nil {
		j.expect(t, c.Create(ctx, o, client.DryRunAll, client.FieldValidation("Strict")), tc.wantErr)
		return
	}
	if err := c.Create(ctx, o); err != nil {
		t.Fatal(err)
	}
	overlay(t, o, tc.change)
	j.expect(t, c.Update(ctx, o, client.DryRunAll), tc.wantErr)
	if err := c.Delete(ctx, o); err != nil {
		t.Fatal(err)
	}
}

const (
	backup   = "MetaStoreBackup"
	schedule = "MetaStoreBackupSchedule"
	bucket   = "destination: {objectStore: {endpoint: 'https://s3.example.org', bucket: backups, credentialsSecretRef: {name: a}}}"
)

var otherKinds = []kindCase{
	{backup, "smallest", nil, nil, nil},
	{backup, "full", lines("compression: None", "encryption: {secretRef: {name: age}}", "verify: RestoreTest",
		"activeDeadlineSeconds: 600", "backoffLimit: 0",
		"ttlSecondsAfterFinished: 0", "deletionPolicy: Delete", "resources: {limits: {memory: 256Mi}}",
		"destination: {pvc: {claimName: a, subPath: b/c.d, create: {size: 1Gi, storageClassName: fast}}}"), nil, nil},
	{backup, "to a bucket", lines(bucket), nil, nil},
	{backup, "to a bucket's folder",
		lines("destination: {objectStore: {endpoint: 'http://10.0.0.1:9000', bucket: backups, prefix: a/b, region: eu-1, " +
			"credentialsSecretRef: {name: a}, caSecretRef: {name: b}}}"), nil, nil},
	{backup, "a long name", lines("metadata.name: " + longName), nil, lines("metadata.name is xxx", "at most 100 characters")},
	{backup, "of nothing", lines("clusterRef: {}"), nil, lines("spec.clusterRef.name", "Required value")},
	{backup, "of a keyspace", lines("clusterRef: -", "keyspaceRef: {name: blue}"), nil, nil},
	{
		backup, "of a keyspace without a name", lines("clusterRef: -", "keyspaceRef: {}"), nil,
		lines("spec.keyspaceRef.name", "Required value"),
	},
	{backup, "of nobody", lines("clusterRef: -"), nil, lines("a backup has neither; must have exactly one of clusterRef and keyspaceRef")},
	{
		backup, "of a cluster and a keyspace", lines("keyspaceRef: {name: blue}"), nil,
		lines("a backup has clusterRef and keyspaceRef; must have exactly one of"),
	},
	{
		backup, "of another keyspace", lines("clusterRef: -", "keyspaceRef: {name: blue}"),
		lines("keyspaceRef.name: red"), lines("the spec of the backup of blue cannot be changed"),
	},
	{backup, "to nowhere", lines("destination: {}"), nil, lines("must have exactly one of pvc, objectStore")},
	{backup, "to two places", lines(bucket, "destination.pvc: {claimName: a}"), nil, lines("exactly one of pvc")},
	{backup, "out of its folder", lines("destination.pvc.subPath: a/../b"), nil, lines("subPath is a/../b; must be a relative path")},
	{backup, "to an absolute folder", lines("destination.pvc.subPath: /a"), nil, lines("subPath is /a")},
	{backup, "to a small volume", lines("destination.pvc.create: {size: 1Ki}"), nil, lines("create.size is 1Ki; must be at least 1Mi")},
	{
		backup, "to a store without a scheme", lines(bucket, "destination.objectStore.endpoint: s3.example.org"), nil,
		lines("endpoint is s3.example.org; must be a URL"),
	},
	{
		backup, "to a bad bucket", lines(bucket, "destination.objectStore.bucket: Up"), nil,
		lines("bucket is Up; must be 3 to 63 lower-case letters"),
	},
	{backup, "out of its bucket", lines(bucket, "destination.objectStore.prefix: ../a"), nil, lines("prefix is ../a")},
	{backup, "in a strange region", lines(bucket, "destination.objectStore.region: a b"), nil, lines("region is a b")},
	{backup, "with SSE-KMS",
		lines(bucket, "destination.objectStore.addressingStyle: Virtual", "destination.objectStore.serverSideEncryption: 'aws:kms'",
			"destination.objectStore.kmsKeyID: 'arn:aws:kms:eu-central-1:111122223333:alias/backups'"), nil, nil},
	{backup, "with a KMS key for SSE-S3",
		lines(bucket, "destination.objectStore.serverSideEncryption: AES256", "destination.objectStore.kmsKeyID: a"), nil,
		lines("kmsKeyID is set; it requires serverSideEncryption aws:kms")},
	{
		backup, "through a proxy",
		lines(bucket, "destination.objectStore.proxy: {url: 'http://[fd00::1]:3128', noProxy: '.example.org, 10.0.0.0/8,[fd00::2]'}"),
		nil, nil,
	},
	{backup, "through a proxy in a Secret", lines(bucket, "destination.objectStore.proxy: {urlSecretRef: {name: a}}"), nil, nil},
	{
		backup, "with a strange KMS key",
		lines(bucket, "destination.objectStore.serverSideEncryption: 'aws:kms'", "destination.objectStore.kmsKeyID: a b"),
		nil, lines("kmsKeyID is a b; must be the ID"),
	},
	{
		backup, "past a proxy, strangely", lines(bucket, "destination.objectStore.proxy: {url: 'http://proxy', noProxy: a;b}"),
		nil, lines("proxy.noProxy is a;b; must be a list"),
	},
	{
		backup, "through no proxy", lines(bucket, "destination.objectStore.proxy: {}"), nil,
		lines("proxy has neither; must have exactly one of url and urlSecretRef"),
	},
	{
		backup, "with a proxy's password", lines(bucket, "destination.objectStore.proxy: {url: 'http://a:b@proxy:3128'}"),
		nil, lines("use urlSecretRef for a URL with credentials"),
	},
	{
		backup, "without credentials", lines("destination: {objectStore: {endpoint: 'https://s3.example.org', bucket: backups}}"),
		nil, lines("neither credentialsSecretRef nor serviceAccountName"),
	},
	{
		backup, "by the role of a service account",
		lines("destination: {objectStore: {endpoint: 'https://s3.example.org', bucket: backups, serviceAccountName: a}}"), nil, nil,
	},
	{backup, "compressed strangely", lines("compression: Zip"), nil, lines("compression", `"Zip"`)},
	{backup, "verified strangely", lines("verify: Never"), nil, lines("verify", `"Never"`)},
	{backup, "in no time", lines("activeDeadlineSeconds: 0"), nil, lines("activeDeadlineSeconds is 0; must be between 10 and 604800")},
	{backup, "tried too often", lines("backoffLimit: 21"), nil, lines("backoffLimit is 21; must be between 0 and 20")},
	{
		backup, "gone before it is there", lines("ttlSecondsAfterFinished: -1"), nil,
		lines("ttlSecondsAfterFinished is -1; must be at least 0"),
	},
	{backup, "deleted strangely", lines("deletionPolicy: Burn"), nil, lines("deletionPolicy", `"Burn"`)},
	{
		backup, "with a fractional exponent", lines("resources: {requests: {cpu: '1e0.5'}}"), nil,
		lines("spec.resources.requests.cpu", `"1e0.5"`, "should match"),
	},
	{
		backup, "with every form of quantity",
		lines("resources: {requests: {a: '+1.', b: '.5m', c: '1E', d: '12e-3', e: '1.5Gi'}}"), nil, nil,
	},
	{
		backup, "of another cluster", nil, lines("clusterRef.name: other"),
		lines("the spec of the backup of store cannot be changed; create another backup"),
	},
	{backup, "with a label", nil, lines("metadata.labels: {a: b}"), nil},

	{schedule, "smallest", nil, nil, nil},
	{schedule, "full", lines("timeZone: America/Argentina/Buenos_Aires", "suspend: true", "concurrencyPolicy: Replace",
		"startingDeadlineSeconds: 600",
		"schedule: 0,30 2-4/2 1 JAN MON-FRI", "template.spec.deletionPolicy: Delete",
		"retention: {keepLast: 3, daily: 7, weekly: 4, monthly: 12, minKeep: 2}"), nil, nil},
	{schedule, "by name", lines("schedule: '@daily'"), nil, nil},
	{
		schedule, "a long name", lines("metadata.name: x1234567890123456789012345678901234567890123456789012"), nil,
		lines("metadata.name is x123", "at most 52 characters"),
	},
	{
		schedule, "with four fields", lines("schedule: '0 3 * *'"), nil,
		lines("schedule is 0 3 * *; must be five fields such as 30 2 * * *, or one of @hourly"),
	},
	{schedule, "with seconds", lines("schedule: '0 0 3 * * *'"), nil, lines("schedule is 0 0 3 * * *")},
	{schedule, "with a time zone inside", lines("schedule: 'TZ=UTC 0 3 * * *'"), nil, lines("schedule is TZ=UTC")},
	{schedule, "every so often", lines("schedule: '@every 1h'"), nil, lines("schedule is @every 1h")},
	{schedule, "in no time zone", lines("timeZone: ../etc"), nil, lines("timeZone is ../etc; must be a name such as UTC or Europe/Berlin")},
	{schedule, "in the operator's time zone", lines("timeZone: Local"), nil, lines("timeZone is Local")},
	{schedule, "with an unknown policy", lines("concurrencyPolicy: Allow"), nil, lines("concurrencyPolicy", `"Allow"`)},
	{schedule, "that is never late", lines("startingDeadlineSeconds: 1"), nil, lines("startingDeadlineSeconds is 1; must be at least 10")},
	{schedule, "that leaves artifacts", lines("retention: {keepLast: 3}"), nil,
		lines("spec.retention", "retention is set but template.spec.deletionPolicy is not set; must be Delete with retention")},
	{
		schedule, "that lets the last good one go", lines("template.spec.ttlSecondsAfterFinished: 60"), nil,
		lines("template.spec.ttlSecondsAfterFinished is 60; use retention instead"),
	},
	{
		schedule, "that keeps nothing", lines("template.spec.deletionPolicy: Delete", "retention: {minKeep: 2}"), nil,
		lines("retention is empty; set at least one of"),
	},
	{
		schedule, "that keeps none", lines("template.spec.deletionPolicy: Delete", "retention: {keepLast: 0}"), nil,
		lines("retention.keepLast is 0; must be between 1 and 1000"),
	},
	{
		schedule, "of too many days", lines("template.spec.deletionPolicy: Delete", "retention: {daily: 1001}"), nil,
		lines("retention.daily is 1001; must be between 0 and 1000"),
	},
	{
		schedule, "of negative weeks", lines("template.spec.deletionPolicy: Delete", "retention: {weekly: -1}"), nil,
		lines("retention.weekly is -1"),
	},
	{
		schedule, "of negative months", lines("template.spec.deletionPolicy: Delete", "retention: {monthly: -1}"), nil,
		lines("retention.monthly is -1"),
	},
	{
		schedule, "that keeps not even one", lines("template.spec.deletionPolicy: Delete", "retention: {daily: 1, minKeep: 0}"),
		nil, lines("retention.minKeep is 0; must be between 1 and 1000"),
	},
	{schedule, "with a template of nothing", lines("template.spec.destination: {}"), nil, lines("must have exactly one of pvc")},
	{
		schedule, "of another cluster", nil, lines("template.spec.clusterRef.name: other"),
		lines("template.spec.clusterRef.name is store and cannot be changed to other; create another schedule"),
	},
	{
		schedule, "of a keyspace", lines("template.spec.clusterRef: -", "template.spec.keyspaceRef: {name: blue}"),
		lines("suspend: true"), nil,
	},
	{schedule, "of another keyspace", lines("template.spec.clusterRef: -", "template.spec.keyspaceRef: {name: blue}"),
		lines("template.spec.keyspaceRef.name: red"),
		lines("template.spec.keyspaceRef.name is blue and cannot be changed to red; create another schedule")},
	{
		schedule, "of a keyspace after all", nil, lines("template.spec.clusterRef: -", "template.spec.keyspaceRef: {name: blue}"),
		lines("a schedule cannot be switched between a cluster and a keyspace"),
	},
	{schedule, "that stores changes", lines("changes: {}"), lines("changes: {everySeconds: 20, keepDays: 365}"), nil},
	{
		schedule, "that stores changes too rarely", lines("changes: {everySeconds: 21}"), nil,
		lines("changes.everySeconds is 21; must be between 1 and 20"),
	},
	{schedule, "that keeps no changes", lines("changes: {keepDays: 0}"), nil, lines("changes.keepDays is 0; must be between 1 and 365")},
	{schedule, "to another place", nil, lines("template.spec.destination: {pvc: {claimName: other}}"), nil},
}

const longName = "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx"
