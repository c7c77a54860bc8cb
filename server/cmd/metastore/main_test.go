package main

import (
	"flag"
	"os"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"go.etcd.io/etcd/etcdctl/v3/ctlv3"

	"metastore.io/metastore/hack/test/userenv"
	"metastore.io/metastore/server/test/system/member"
)

// The tests run real members by re-executing the test binary with this environment variable set.
const asServer = "METASTORE_TEST_AS_SERVER"

// If inBackground is set, commands lower their CPU priority as they do in production. By default they do not,
// because they would starve while other packages' tests run.
const inBackground = "METASTORE_TEST_IN_BACKGROUND"

// If shortRetries is set, commands give up within seconds when the object store is unreachable.
const shortRetries = "METASTORE_TEST_SHORT_RETRIES"

func TestMain(m *testing.M) {
	if os.Getenv(asServer) != "" {
		if os.Getenv(inBackground) == "" {
			lowerCPUPriorityFunc = func() error { return nil }
		}
		if os.Getenv(shortRetries) != "" {
			minio.DefaultRetryCap = 100 * time.Millisecond
		}
		useTestDNS()
		initProcessDir = os.Getenv(inContainerOf)
		os.Exit(run(os.Args[1:]))
	}
	if os.Getenv(asEtcdctl) != "" {
		ctlv3.MustStart()
		os.Exit(0)
	}
	userenv.Clear()
	member.Binary, member.Env = os.Args[0], []string{asServer + "=1"}
	_ = flag.Set("test.parallel", "8") // most tests wait for members; the command line overrides this
	os.Exit(m.Run())
}
