package main

import (
	"flag"
	"os"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"go.etcd.io/etcd/etcdctl/v3/ctlv3"

	"metastore.io/metastore/server/test/system/member"
)

// The tests run real members: this test binary, started again as the server.
const asServer = "METASTORE_TEST_AS_SERVER"

// With inBackground, the server's commands make way for all other processes, as they do
// for users. Without it they do not, since they would get nowhere beside the tests of
// other packages.
const inBackground = "METASTORE_TEST_IN_BACKGROUND"

// With shortRetries, the server's commands give up within seconds if a storage is gone.
const shortRetries = "METASTORE_TEST_SHORT_RETRIES"

func TestMain(m *testing.M) {
	if os.Getenv(asServer) != "" {
		if os.Getenv(inBackground) == "" {
			makeWay = func() error { return nil }
		}
		if os.Getenv(shortRetries) != "" {
			minio.DefaultRetryCap = 100 * time.Millisecond
		}
		useTestDNS()
		firstProcess = os.Getenv(inContainerOf)
		os.Exit(run(os.Args[1:]))
	}
	if os.Getenv(asEtcdctl) != "" {
		ctlv3.MustStart()
		os.Exit(0)
	}
	member.Program, member.Env = os.Args[0], []string{asServer + "=1"}
	_ = flag.Set("test.parallel", "8") // most tests wait for members; the command line may say otherwise
	os.Exit(m.Run())
}
