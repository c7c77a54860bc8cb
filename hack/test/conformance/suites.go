package main

import (
	"fmt"
	"regexp"
	"time"
)

// module identifies an upstream Go module by its path, version and go.sum checksum.
type module struct {
	path, version, sum string
}

var (
	etcdTests = module{"go.etcd.io/etcd/tests/v3", "v3.7.3", "h1:zQEpHCKe1ZGEL67G4B/dvNXH7hZcP0BQM90ltrwecR4="}
	apiserver = module{"k8s.io/apiserver", "v0.37.2", "h1:9Jq73PeHAA0RThpW7ou6lBcO2+SxLcPrAgleONSMUNQ="}
)

// suite is one upstream test package.
type suite struct {
	name   string
	module module
	// dir is the package's directory in the module, and tags are its build tags.
	dir, tags string
	// testCount is the expected number of top-level tests, which detects tests that go missing.
	testCount int
	// timeout is the time limit for one test.
	timeout time.Duration
	// needsBinDir is set if the tests start binaries from the directory in their -bin-dir flag.
	needsBinDir bool
	// needsTmpfs puts the data directories on a tmpfs. It is set if the tests start the server with
	// --unsafe-no-fsync, which MetaStore ignores, and have time limits that one slow fsync would exceed.
	needsTmpfs bool
	// fastEnv holds environment variables that shorten the tests in -fast mode.
	fastEnv []string
	// fast matches the tests that run in -fast mode, unless slow also matches them. Slow tests take long, or
	// have timeouts of a few seconds that expire on a busy machine.
	fast, slow string
	// fastInKeyspace matches the tests that run with both -fast and -keyspace.
	fastInKeyspace string
	// serial matches the tests that run alone, after the others. They are CPU-bound and have time limits, which
	// they miss when they share the CPUs.
	serial string
}

var suites = []suite{
	{
		name: "common", module: etcdTests, dir: "common", tags: "e2e", testCount: 95, timeout: 10 * time.Minute, needsBinDir: true,
		// Run each test with two cluster configurations instead of three, omitting auto-TLS.
		fastEnv: []string{"E2E_TEST_MINIMAL=true"},
		fast:    `Test.*`,
		slow: `TestAuthority|TestMember(Add|Remove)|TestVerifyHashKV.*|TestUserAdd_Simple|TestAuthJWTExpire` +
			`|TestLeaseGrantTimeToLiveExpired|TestLeaseGrantAndList|TestAuthMemberAdd` +
			`|Test.*With(Root|User|No|Invalid)Auth`,

		fastInKeyspace: `TestKVPut|TestAuthWriteKey|TestMemberList`,
	},
	{
		name: "e2e", module: etcdTests, dir: "e2e", testCount: 220, timeout: 5 * time.Minute, needsBinDir: true,
		fast: groups["kv"] + `|TestCurlV3(KV|Watch|Lease|Lock|Election|Txn|Cluster|Maintenance(Hash|Status|Alarm)|Auth).*` +
			`|TestHTTP.*|TestCtlV3(Watch|Lease|Elect|Snapshot)[A-Za-z]*`,
		slow: `TestClusterVersion|TestCtlV3(Serializable|Linearizable)Read|TestCtlV3Lease.*TimeTo.*`,

		fastInKeyspace: `TestCtlV3(Elect|Snapshot|WatchNoTLS)|TestCurlV3(LockOperations|MaintenanceHashKV)`,

		serial: `TestCtlV3AuthFromKeyPerm|TestWatchDelayFor.*`,
	},
	{
		name: "etcd3", module: apiserver, dir: "pkg/storage/etcd3", testCount: 70, timeout: 10 * time.Minute, needsTmpfs: true,
		fast:           `Test.*`,
		fastInKeyspace: `TestCreate|TestGuaranteedUpdate|TestGetListRecursivePrefix|TestConsistentList`,

		slow: `TestWatch|TestCompact|Test(Create(Ready|Health)|RateLimitHealth|TimeTravelHealth)check` +
			`|TestWatchChanSync`,
	},
	{
		name:       "factory",
		module:     apiserver,
		dir:        "pkg/storage/storagebackend/factory",
		testCount:  6,
		timeout:    10 * time.Minute,
		needsTmpfs: true,
	},
}

// groups maps the values of -group to test name patterns. Tests that are in no group run only if -group is
// not set.
var groups = map[string]string{
	"kv": `TestCtlV3(Put|Get(Timeout|Format|Rev|MinMax|KeysOnly|CountOnly)|DelTimeout).*` +
		`|TestCtlV3(Serializable|Linearizable|Version|DialWith|RoleAdd|Completion).*` +
		`|TestUtlV3CompletionBash|TestTxnRangeConsistency|TestClusterVersion`,
	"watch":  `Test.*Watch.*`,
	"lease":  `Test.*Lease.*`,
	"auth":   `Test.*Auth.*`,
	"member": `Test.*(Member|MoveLeader|RuntimeReconfig|ForceNewCluster|Reproduce20340|InPlaceRecovery).*`,
	"curl":   `TestCurl.*`,
	"config": `TestEtcd.*|TestGrpcproxyAnd.*|TestBootstrapDefragFlag|TestSnapshotCatchupEntriesFlag`,
	"health": `TestHTTP.*|TestGracefulShutdown|TestNoErrorLogs.*|TestServerJsonLogging|TestConnection.*` +
		`|TestWarningApplyDuration`,
	"metrics":   `TestV3(Metrics|Learner).*|TestNoMetricsMissing`,
	"snapshot":  `Test.*Snapshot.*|TestIssue6361|TestRestoreCompactionRevBump`,
	"proxy":     `TestGrpcProxy.*|TestGateway`,
	"discovery": `TestClusterOf.*V3Discovery.*|TestTLSClusterOf5.*`,
	"crl":       `TestCtlV3GetRevoked.*`,
}

// compileAnchored compiles a regular expression that must match the entire name.
func compileAnchored(pattern string) (*regexp.Regexp, error) {
	return regexp.Compile(`^(` + pattern + `)$`)
}

// splitSerial separates the tests that may run in parallel from those that must run alone.
func (s suite) splitSerial(names []string) (parallel, serial []string, err error) {
	re, err := compileAnchored(s.serial)
	if err != nil {
		return nil, nil, err
	}
	for _, name := range names {
		if re.MatchString(name) {
			serial = append(serial, name)
		} else {
			parallel = append(parallel, name)
		}
	}
	return parallel, serial, nil
}

// fastFilter returns a function that reports whether a test runs in -fast mode.
func (s suite) fastFilter(inKeyspace bool) (func(name string) bool, error) {
	if inKeyspace {
		re, err := compileAnchored(s.fastInKeyspace)
		if err != nil {
			return nil, err
		}
		return re.MatchString, nil
	}
	fast, err := compileAnchored(s.fast)
	if err != nil {
		return nil, err
	}
	slow, err := compileAnchored(s.slow)
	if err != nil {
		return nil, err
	}
	return func(name string) bool { return fast.MatchString(name) && !slow.MatchString(name) }, nil
}

// selectionFilter returns a function that selects the tests in a group, the tests that match a pattern, or
// all tests if both are empty.
func selectionFilter(group, pattern string) (func(name string) bool, error) {
	var (
		re  *regexp.Regexp
		err error
	)
	switch {
	case group != "" && pattern != "":
		return nil, fmt.Errorf("-group and -run cannot be used together")
	case group != "":
		p, ok := groups[group]
		if !ok {
			return nil, fmt.Errorf("no such group: %s", group)
		}
		re, err = compileAnchored(p)
	default:
		re, err = regexp.Compile(pattern)
	}
	if err != nil {
		return nil, err
	}
	return re.MatchString, nil
}
