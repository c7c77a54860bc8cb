package node

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/hack/test/testseed"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/exit"
)

var (
	damageFlips = flag.Int("damage.flips", 12, "bits that TestDamage flips, one at a time")
	damageSeed  = flag.Uint64("damage.seed", 0, "seed of the places; 0 leaves it to TEST_SEED")
)

// TestDamage flips single bits at many random positions in real data directories. Each time, the member must
// either start with exactly the stored data, or exit with the corruption code and a message that names the
// file and the remedy. It must never serve other data or panic. The offline check runs first: it must modify
// nothing and find everything that a start finds. With -v, each position is printed before it is tested.
func TestDamage(t *testing.T) {
	t.Parallel()
	testDamage(t, *damageFlips)
}

func TestSoakDamage(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	testDamage(t, 60)
}

func testDamage(t *testing.T, flips int) {
	seed := *damageSeed
	if seed == 0 {
		seed = testseed.For(t)
	}
	t.Logf("replay with -damage.seed=%d -damage.flips=%d", seed, flips)
	r := rand.New(rand.NewPCG(seed, 0))
	var dirs []*storedDir
	for _, engine := range builtEngines() {
		dirs = append(dirs, storedDirs(t, engine)...)
	}
	results := damageTable{}
	for i := range flips {
		d := dirs[i%len(dirs)]
		p := d.randomPosition(r)
		if testing.Verbose() {
			t.Logf("flip %d: %s: %s", i, d.name, p)
		}
		outcome, what := d.flip(t, p)
		results.count(d.engine+" "+p.class, outcome)
		if outcome == wrong {
			t.Errorf("flip %d: %s: %s: %s", i, d.name, p, what)
		} else if testing.Verbose() {
			t.Logf("flip %d: %s: %s", i, outcomes[outcome], what)
		}
	}
	t.Log("\n" + results.String())
}

// A member's disk is replaced by an older copy. Every record on it is valid, but the leader knows that the
// member had more entries.
func TestOlderCopyOfADisk(t *testing.T) {
	t.Parallel()
	configs := threeConfigs(t)
	for i := range configs {
		// Keep the leader: a new one would not know how many entries the member had.
		configs[i].ElectionTimeoutMillis = 10_000
	}
	nodes := startReady(t, configs...)
	c, copied := configs[2], filepath.Join(t.TempDir(), "copy")
	if err := errors.Join(nodes[2].Stop(t.Context()), os.CopyFS(copied, os.DirFS(c.DataDir))); err != nil {
		t.Fatal(err)
	}
	again := startReady(t, c)[0]
	if _, err := clientOf(t, configs[0].ListenClientURLs[0].Host).Put(t.Context(), "k", "v"); err != nil {
		t.Fatal(err)
	}
	until(t, "the member has the put", func() bool { return again.firstGroupDriver.Machine().KV().Rev() == 2 })
	if err := errors.Join(again.Stop(t.Context()), os.RemoveAll(c.DataDir), os.CopyFS(c.DataDir, os.DirFS(copied))); err != nil {
		t.Fatal(err)
	}
	_, err := readDir(c)
	var exitErr *exit.Error
	if !errors.As(err, &exitErr) || exitErr.Code != exit.DataCorrupt || !strings.Contains(err.Error(), "its log ends at") {
		t.Errorf("the member with the older copy ends with %v", err)
	}
}

type outcome int

const (
	// detected means that the member stopped with a correct corruption error.
	detected outcome = iota
	// recovered means that the member started with exactly the data that was stored.
	recovered
	// wrong means that the member neither reported the corruption correctly nor had the stored data.
	wrong
)

var outcomes = [...]string{"detected", "recovered", "wrong"}

// damageTable counts the outcomes of bit flips by the kind of file that was corrupted.
type damageTable map[string]*[len(outcomes)]int

func (d damageTable) count(what string, o outcome) {
	if d[what] == nil {
		d[what] = &[len(outcomes)]int{}
	}
	d[what][o]++
}

func (d damageTable) String() string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintf(w, "flipped in\tflips\t%s\t\n", strings.Join(outcomes[:], "\t"))
	var all [len(outcomes)]int
	names := make([]string, 0, len(d))
	for name := range d {
		names = append(names, name)
	}
	slices.Sort(names)
	line := func(name string, n [len(outcomes)]int) {
		fmt.Fprintf(w, "%s\t%d\t%d\t%d\t%d\t\n", name, n[0]+n[1]+n[2], n[0], n[1], n[2])
	}
	for _, name := range names {
		line(name, *d[name])
		for i, n := range d[name] {
			all[i] += n
		}
	}
	line("all", all)
	_ = w.Flush() // Writing to memory cannot fail.
	return b.String()
}

// bitPosition is one bit of a file, identified by its path in the data directory.
type bitPosition struct {
	class, file string
	bit         int64
}

func (p bitPosition) String() string {
	return fmt.Sprintf("%s: offset %d, bit %d (%s)", p.file, p.bit/8, p.bit%8, p.class)
}

// classes lists the kinds of files in which TestDamage flips bits, weighted by how often each is chosen. Most
// of a WAL segment is preallocated space, which counts as a separate kind.
var classes = []struct {
	name   string
	weight int
	is     func(file string) bool
}{
	{"log", 30, func(f string) bool { return strings.HasPrefix(f, "log/") }},
	{"log, unused room", 5, func(f string) bool { return strings.HasPrefix(f, "log/") }},
	{"marker", 8, func(f string) bool { return f == "MARKER" }},
	{"engine in use", 6, func(f string) bool { return f == "engine/CURRENT" }},
	{"dump", 30, func(f string) bool { return filepath.Base(f) == "dump" }},
	{"image", 20, func(f string) bool { return strings.HasSuffix(f, ".index") }},
	{"tables", 40, func(f string) bool { return strings.HasSuffix(f, ".sst") }},
	{"manifest", 12, func(f string) bool { return strings.HasPrefix(filepath.Base(f), "MANIFEST-") }},
	{"manifest's name", 5, func(f string) bool { return strings.HasPrefix(f, "engine/") && filepath.Base(f) == "CURRENT" }},
	{"options", 5, func(f string) bool { return strings.HasPrefix(filepath.Base(f), "OPTIONS-") }},
	{"other files", 3, func(string) bool { return true }},
}

// Every fourth flipped bit is within edgeBytes of either end of a file, because headers and footers are small
// and matter most.
const edgeBytes = 64

// randomPosition chooses a random bit of a file in the data directory to flip.
func (d *storedDir) randomPosition(r *rand.Rand) bitPosition {
	total := 0
	for _, c := range classes {
		if len(d.files[c.name]) > 0 {
			total += c.weight
		}
	}
	n := r.IntN(total)
	for _, c := range classes {
		files := d.files[c.name]
		if len(files) == 0 {
			continue
		}
		if n -= c.weight; n < 0 {
			return chooseBit(r, c.name, files)
		}
	}
	panic("unreachable: the weights add up to the total")
}

func chooseBit(r *rand.Rand, class string, files []fileRegion) bitPosition {
	var size int64
	for _, f := range files {
		size += f.end - f.start
	}
	at := r.Int64N(size)
	for _, f := range files {
		n := f.end - f.start
		if at >= n {
			at -= n
			continue
		}
		if r.IntN(4) == 0 {
			at = r.Int64N(min(edgeBytes, n))
			if r.IntN(2) == 0 {
				at = n - 1 - at
			}
		}
		return bitPosition{class, f.name, (f.start+at)*8 + r.Int64N(8)}
	}
	panic("unreachable: the place is within the sizes' sum")
}

// fileRegion is a byte range of a file.
type fileRegion struct {
	name       string
	start, end int64
}

// flip flips the bit p in a copy of the data directory and reports how a member handles the corruption.
func (d *storedDir) flip(t *testing.T, p bitPosition) (outcome, string) {
	dir := filepath.Join(t.TempDir(), "data")
	if err := os.CopyFS(dir, os.DirFS(d.dir)); err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir) // Remove each copy now, because a thousand copies would use too much space.
	flipBit(t, filepath.Join(dir, p.file), p.bit)
	checked := d.check(t, dir)
	if what := d.checkCorruptionError(checked, dir); what != "" {
		return wrong, "check: " + what
	}
	found, err := readDir(d.config(dir))
	if err == nil {
		if diff := diffContent(found, d.truth); diff != "" {
			return wrong, "it serves other data: " + diff
		}
		if checked != nil {
			return recovered, "everything is there, and " + checked.Error()
		}
		return recovered, "everything is there"
	}
	if checked == nil {
		return wrong, "check finds everything there, but the member stops: " + err.Error()
	}
	if what := d.checkCorruptionError(err, dir); what != "" {
		return wrong, what
	}
	return detected, err.Error()
}

// checkCorruptionError returns why err is not a correct corruption report, or "" if it is correct.
func (d *storedDir) checkCorruptionError(err error, dir string) string {
	var exitErr *exit.Error
	switch {
	case err == nil:
		return ""
	case !errors.As(err, &exitErr) || exitErr.Code != exit.DataCorrupt:
		return "it stops, but not as damaged: " + err.Error()
	case !strings.Contains(err.Error(), dir):
		return "it does not name the file: " + err.Error()
	case !strings.Contains(err.Error(), "replace"):
		return "it does not say what to do: " + err.Error()
	}
	return ""
}

// check runs the offline check, which must not modify anything. If it finds no corruption, it must have read
// exactly the stored data.
func (d *storedDir) check(t *testing.T, dir string) error {
	t.Helper()
	before := hashDir(t, dir)
	found, err := checkDir(dir)
	if hashDir(t, dir) != before {
		t.Errorf("check has changed %s", dir)
	}
	if err != nil {
		return err
	}
	if diff := diffContent(found, d.truth); diff != "" {
		return fmt.Errorf("other data: %s", diff)
	}
	return nil
}

func flipBit(t *testing.T, name string, bit int64) {
	t.Helper()
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	var b [1]byte
	if _, err := f.ReadAt(b[:], bit/8); err != nil {
		t.Fatal(err)
	}
	b[0] ^= 1 << (bit % 8)
	_, err = f.WriteAt(b[:], bit/8)
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
}

// readDir starts a member on a data directory, reads everything and stops the member.
func readDir(c config.Config) (content, error) {
	n, err := Start(context.Background(), c)
	if err != nil {
		return nil, err
	}
	found, err := readMember(n)
	return found, errors.Join(err, n.Stop(context.Background()))
}

func readMember(n *Node) (content, error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	failed := make(chan error, 1)
	go func() { failed <- n.Wait(ctx) }()
	select {
	case <-n.Ready():
	case err := <-failed:
		return nil, err
	}
	err := n.firstGroupDriver.ReadBarrier(ctx) // Wait until the member has applied its whole log.
	var found content
	if err == nil {
		found, err = contentOf(n.firstGroupDriver.Machine())
	}
	if err != nil {
		if recorded := n.dataDir.RequireNoLatentCorruption(); recorded != nil {
			// A hash has found the corruption. The member exits with this error only once it is not needed.
			return nil, latentCorruptionExit(recorded)
		}
		if err := <-failed; !errors.Is(err, context.DeadlineExceeded) {
			return nil, err // Return the error that stopped the member, instead of the read error.
		}
		return nil, fmt.Errorf("reads fail and the member goes on: %w", err)
	}
	return found, nil
}
