package corruption

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// fakeFileDuration is how long the scrub of one fake file takes.
const fakeFileDuration = time.Minute

// scrubFixture is a member with the files 11 to 13 in group 1, and 21 and 22 in group 2.
type scrubFixture struct {
	t           *testing.T
	dir         *datadir.Dir
	errsByFile  map[uint64][]error // each error is returned once
	failures    int
	scrubbed    []uint64
	completedAt time.Time
}

var onePass = []uint64{13, 12, 11, 22, 21}

type fakeScrubbedEngine struct {
	*scrubFixture
	oldest, newest uint64
}

func (e fakeScrubbedEngine) ScrubFile(below uint64, pause func(int) error) (uint64, error) {
	if below <= e.oldest {
		return 0, nil
	}
	number := min(below-1, e.newest)
	if err := pause(scrubBytesPerSecond * int(fakeFileDuration/time.Second)); err != nil {
		return number, err
	}
	e.scrubbed = append(e.scrubbed, number)
	errs := e.errsByFile[number]
	if len(errs) == 0 {
		return number, nil
	}
	e.errsByFile[number] = errs[1:]
	return number, errs[0]
}

func (f *scrubFixture) ScrubRead(int)               {}
func (f *scrubFixture) ScrubFailed()                { f.failures++ }
func (f *scrubFixture) ScrubCompleted(at time.Time) { f.completedAt = at }

func testScrub(t *testing.T, test func(f *scrubFixture)) {
	synctest.Test(t, func(t *testing.T) {
		dir, err := datadir.Open(memdisk.New(1), "data")
		if err == nil {
			err = dir.FS().MkdirAll(dir.WALPath())
		}
		if err != nil {
			t.Fatal(err)
		}
		test(&scrubFixture{t: t, dir: dir})
	})
}

// runFor starts the member, and stops it after uptime.
func (f *scrubFixture) runFor(uptime time.Duration) {
	ctx, cancel := context.WithTimeout(f.t.Context(), uptime)
	defer cancel()
	f.completedAt = time.Time{}
	engines := func() map[state.GroupID]ScrubbedEngine {
		return map[state.GroupID]ScrubbedEngine{1: fakeScrubbedEngine{f, 11, 13}, 2: fakeScrubbedEngine{f, 21, 22}}
	}
	s := Scrubber{
		DataDir: f.dir, Engines: engines, OnCorruption: func(error) { cancel() },
		Observer: f, Logger: slog.New(slog.DiscardHandler),
	}
	s.Run(ctx)
}

// wantScrubbed checks which files were scrubbed since the previous call.
func (f *scrubFixture) wantScrubbed(want ...uint64) {
	f.t.Helper()
	if !slices.Equal(f.scrubbed, want) {
		f.t.Errorf("scrubbed the files %v, want %v", f.scrubbed, want)
	}
	f.scrubbed = nil
}

func TestScrubIsPacedAndRunsDaily(t *testing.T) {
	testScrub(t, func(f *scrubFixture) {
		want := time.Now().Add(scrubStartDelay + 2*scrubInterval + 5*fakeFileDuration)
		f.runFor(2*scrubInterval + time.Hour)
		f.wantScrubbed(slices.Repeat(onePass, 3)...)
		if !f.completedAt.Equal(want) {
			t.Errorf("the last pass completed at %v, want %v", f.completedAt, want)
		}
	})
}

func TestScrubContinuesAcrossRestarts(t *testing.T) {
	testScrub(t, func(f *scrubFixture) {
		for start := time.Now(); time.Since(start) < scrubInterval+time.Hour; {
			f.runFor(2 * fakeFileDuration) // long enough for one file
		}
		f.wantScrubbed(slices.Repeat(onePass, 2)...)
		if age := time.Since(f.completedAt); age > time.Hour {
			t.Errorf("after a restart, the last pass is reported as %v old", age)
		}
	})
}

func TestScrubRetriesAndThenSkipsUnreadableFile(t *testing.T) {
	testScrub(t, func(f *scrubFixture) {
		unreadable := slices.Repeat([]error{errors.New("input/output error")}, 1000)
		f.errsByFile = map[uint64][]error{13: unreadable[:1], 12: unreadable, 22: {engine.ErrClosed}}
		f.runFor(time.Hour)
		f.wantScrubbed(13, 13, 12, 12, 12, 11, 22, 22, 21)
		if f.failures != 1 {
			f.t.Errorf("%d failures were reported, want 1", f.failures)
		}
	})
}

func TestScrubResumesAfterCorruptFile(t *testing.T) {
	testScrub(t, func(f *scrubFixture) {
		f.errsByFile = map[uint64][]error{12: {engine.ErrCorrupt}}
		f.runFor(time.Hour)
		f.wantScrubbed(13, 12)
		f.runFor(time.Hour)
		f.wantScrubbed(11, 22, 21)
	})
}

func TestScrubStartsOverFromUnusableProgress(t *testing.T) {
	for _, content := range []string{`{"group":2,"below_fi`, `{"started":"2100-01-01T00:00:00Z"}`} {
		testScrub(t, func(f *scrubFixture) {
			if err := disk.WriteFileAtomic(f.dir.FS(), f.dir.WALPath(), "SCRUB", []byte(content)); err != nil {
				f.t.Fatal(err)
			}
			f.runFor(time.Hour)
			f.wantScrubbed(onePass...)
		})
	}
}
