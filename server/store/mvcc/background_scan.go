package mvcc

import "sync/atomic"

// BackgroundScan is a read-only scan that must finish before rows are removed, such as the hashing before a
// compaction. It can take long on a slow volume, so the apply goroutine hands it to another goroutine if one
// is available.
type BackgroundScan struct {
	scanRows             func(maxRows int) (done bool, err error)
	runsOnOtherGoroutine bool
	done                 atomic.Bool
}

// NewBackgroundScan returns a scan whose step function reads up to about maxRows rows and reports whether it
// is done. offload hands the scan to another goroutine, which calls Step. If offload is nil, PollDone runs
// the steps instead.
func NewBackgroundScan(step func(maxRows int) (done bool, err error), offload func(*BackgroundScan)) *BackgroundScan {
	r := &BackgroundScan{scanRows: step, runsOnOtherGoroutine: offload != nil}
	if r.runsOnOtherGoroutine {
		offload(r)
	}
	return r
}

// Step runs one step of the scan and reports whether it was the last. Any error comes from the engine.
func (r *BackgroundScan) Step(maxRows int) (done bool, err error) {
	done, err = r.scanRows(max(maxRows, 1))
	if err != nil {
		return false, err
	}
	r.done.Store(done)
	return done, nil
}

// PollDone reports whether the scan has finished. If no other goroutine runs the scan, PollDone first runs
// one step itself. Only the apply goroutine may call it.
func (r *BackgroundScan) PollDone(maxRows int) (bool, error) {
	if r.runsOnOtherGoroutine {
		return r.done.Load(), nil
	}
	return r.Step(maxRows)
}
