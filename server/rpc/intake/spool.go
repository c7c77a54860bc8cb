package intake

import (
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A stalled or slow transfer would occupy space that other snapshots need.
const (
	// idleTimeout is how long a sender may pause.
	idleTimeout = time.Minute
	// With Request.RequireMinRate, a transfer may take minRateGracePeriod plus the time that its bytes need at
	// minBytesPerSecond.
	minRateGracePeriod = 10 * time.Minute
	minBytesPerSecond  = 256 << 10
)

// WithIdleTimeout returns the result of recv, or a DeadlineExceeded status error if the sender stalls. In that case,
// recv keeps running until the caller ends its stream.
func WithIdleTimeout[T any](recv func() (T, error)) (T, error) {
	type result struct {
		message T
		err     error
	}
	next := make(chan result, 1)
	go func() {
		message, err := recv()
		next <- result{message, err}
	}()
	idle := time.NewTimer(idleTimeout)
	defer idle.Stop()
	select {
	case r := <-next:
		return r.message, r.err
	case <-idle.C:
		var none T
		return none, status.Errorf(codes.DeadlineExceeded,
			"the snapshot transfer stalled: received no data for %v", idleTimeout)
	}
}

func (s *Snapshot) spool(to io.Writer, r Request, pause func() error) error {
	for began := time.Now(); ; {
		c, err := WithIdleTimeout(r.Next)
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		received := s.spooledBytes + int64(len(c.Data))
		took := time.Since(began)
		if r.RequireMinRate && took > minRateGracePeriod+time.Duration(received/minBytesPerSecond)*time.Second {
			return status.Errorf(codes.DeadlineExceeded,
				"the snapshot transfer is too slow: received %d bytes in %v", received, took.Round(time.Second))
		}
		if r.CheckSize != nil {
			if err := r.CheckSize(received + c.RemainingBytes); err != nil {
				return err
			}
		}
		if err := s.writeChunk(to, c); err != nil {
			return err
		}
		if err := pause(); err != nil {
			return err
		}
	}
}

// writeChunk counts the chunk before it checks the space, so that concurrent transfers cannot all claim the same bytes.
func (s *Snapshot) writeChunk(to io.Writer, c Chunk) error {
	in := s.intake
	n := int64(len(c.Data))
	s.spooledBytes += n
	othersBytes := in.spooledBytes.Add(n) - s.spooledBytes
	pendingBytes := in.writingBytes.Add(n) + c.RemainingBytes
	defer in.writingBytes.Add(-n)
	if err := s.checkFileFits(s.spooledBytes+othersBytes, pendingBytes); err != nil {
		if err := s.checkFileFits(s.spooledBytes, pendingBytes-othersBytes); err != nil {
			return err
		}
		return ErrBusy
	}
	_, err := to.Write(c.Data)
	return err
}

// checkFileFits returns an error unless the quota has space for files of spooledBytes, and the volume can grow by
// pendingBytes. Files count toward the quota because that is the part of the volume that the WAL and the engine's
// temporary files do not need.
func (s *Snapshot) checkFileFits(spooledBytes, pendingBytes int64) error {
	space := s.intake.opts.Space
	used := s.intake.opts.Size().QuotaUsageBytes()
	if used+spooledBytes > space.FileLimitBytes(s.operation) {
		return fmt.Errorf("%w: %d of %d bytes are in use", ErrOverQuota, used, space.QuotaBytes)
	}
	return space.CheckVolume(pendingBytes)
}
