package protection

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"metastore.io/metastore/server/store/usage"
)

const (
	testQuotaBytes = 100_000_000
	percent        = testQuotaBytes / 100
)

// sizes maps the keys of the default keyspace to their sizes.
type sizes map[string]int64

// spread adds count keys that share bytes. format has a verb for their number.
func (s sizes) spread(format string, count int, bytes int64) sizes {
	for i := range count {
		s[fmt.Sprintf(format, i)] += bytes / int64(count)
	}
	return s
}

func (s sizes) verdict() *verdict {
	b := usage.NewBuilder(testQuotaBytes, testQuotaBytes)
	roots := kubernetesRoots{}
	for _, key := range slices.Sorted(maps.Keys(s)) {
		roots.observe("", []byte(key))
		b.Add([]byte(key), usage.Totals{LiveBytes: s[key]})
	}
	tree := b.Finish()
	live := float64(tree.LiveBytes) / testQuotaBytes
	root := &usage.Node{Totals: tree.Totals, Children: []*usage.Node{tree}}
	return newVerdict(measurement{quotaBytes: testQuotaBytes, used: live, live: live, root: root, kubernetesRoots: roots})
}

func (v *verdict) refuses(key string) bool {
	_, isRestricted := v.restrictionOf("", key)
	return isRestricted
}

func TestOnlyTheLargestResourcesAreRefused(t *testing.T) {
	for _, c := range []struct {
		format          string
		count           int
		percent         int64
		prefix, sibling string
	}{
		{"/registry/secrets/ci/%d", 10, 71, "/registry/secrets/ci/", "/registry/secrets/other/s"},
		{"/registry/a.io/reports/ns%d/r", 300, 74, "/registry/a.io/reports/", "/registry/a.io/others/o"},
		{"/registry/kind%d/ns/r", 6, 74, "/registry/kind0/", "/registry/kind6/ns/r"},
		{"/jobs/%d/state", 30, 74, "/jobs/", "/locks/l"},
		{"/jobs/%d/state", 9000, 74, "/jobs/", "/locks/l"},
		{"/%d/a/b", 300, 74, "/", "flat"},
		{"flat%d", 10, 74, "", "dir/key"},
		{"/clusters/a/registry/reports/%d", 10, 71, "/clusters/a/registry/reports/", "/clusters/a/registry/pods/p"},
		{"/long/" + strings.Repeat("x", 300) + "/%d", 10, 74, "/long/", "/long/short/k"},
	} {
		s := sizes{"/registry/leases/ns/l": 500}.spread("/registry/pods/ns%d/p", 5, 10*percent)
		v := s.spread(c.format, c.count, c.percent*percent).verdict()
		r, isRestricted := v.restrictionOf("", fmt.Sprintf(c.format, 0))
		if !isRestricted || r != (restriction{c.prefix, toleranceBytes}) || v.restricted[0].Prefix != c.prefix {
			t.Errorf("%s: got %+v, %v and the list %v", c.format, r, isRestricted, v.restricted)
		}
		for _, key := range []string{c.sibling, "/registry/pods/ns0/new", "/registry/minions/n", "/registry/leases/ns/new"} {
			if v.refuses(key) {
				t.Errorf("%s: %s is refused", c.format, key)
			}
		}
	}
}

func TestSmallKubernetesResourcesDoNotCountTogether(t *testing.T) {
	for _, root := range []string{"/registry/", "/kubernetes.io/"} {
		s := sizes{root + "namespaces/kube-system": 100, root + "minions/n": percent, root + "a.io/widgets/w": 30 * percent}
		v := s.spread(root+"group%d.io/kind/k", 300, 54*percent).verdict()
		if !v.refuses(root+"a.io/widgets/new") || v.refuses(root+"minions/new") {
			t.Errorf("%s: got %v", root, v.restricted)
		}
	}
}

func TestSmallUpdatesAreStoppedBeforeOtherResources(t *testing.T) {
	v := sizes{"/a/large/k": 83 * percent, "/a/small/k": 10 * percent}.verdict()
	if r, _ := v.restrictionOf("", "/a/large/k"); r != (restriction{"/a/large/", 0}) || v.refuses("/a/small/k") {
		t.Errorf("got %+v and the list %v", r, v.restricted)
	}
}

func TestAllowanceIsWhereRefusalsBeginAndLargerResourcesComeFirst(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		s := sizes{}
		for i := range 1 + random.IntN(8) {
			s[fmt.Sprintf("/r/%d/k", i)] = percent + random.Int64N(25*percent)
		}
		for _, a := range s.verdict().allowances() {
			key := a.Prefix + "k"
			grown := maps.Clone(s)
			if grown[key] += a.GrowthBytes - 2; a.GrowthBytes > 0 && grown.verdict().refuses(key) {
				t.Fatalf("seed %d: refused before %+v", seed, a)
			}
			grown[key] += 4
			v := grown.verdict()
			for other, bytes := range grown {
				if bytes >= grown[key] && !v.refuses(other) {
					t.Fatalf("seed %d: %s is not refused after %+v", seed, other, a)
				}
			}
		}
	}
}

func TestAgeBucketsAreOrderedAndNarrow(t *testing.T) {
	for age := int64(0); age < 1<<61; age += 1 + age/37 {
		if low, next := lowestAge(ageBucket(age)), lowestAge(ageBucket(age)+1); low > age || next <= age || next-low > 1+age/4 {
			t.Fatalf("age %d is in the bucket from %d to %d", age, low, next)
		}
	}
}
