package dashboard

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/tools/topview"
)

const (
	// topSampleDuration is shorter than the pause in page.js, so that each refresh shows a new sample.
	topSampleDuration = 1500 * time.Millisecond
	// maxTopSampleAge is how long a sample is shown.
	maxTopSampleAge = 15 * time.Second
)

// topSampler samples the cluster's load in the background, so that the page does not wait for it. Each poll starts
// at most one sample, so the members stop counting when nobody views the page.
type topSampler struct {
	wg sync.WaitGroup
	// mu guards the fields below. cancel is nil unless a sample is running.
	mu        sync.Mutex
	cancel    context.CancelFunc
	last      *topview.View
	sampledAt time.Time
}

// viewAndResample returns the latest sample, and starts the next. It returns nil if there is nothing to show.
func (s *topSampler) viewAndResample(source *memberStatus) *topview.View {
	if source == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cancel == nil {
		ctx, cancel := context.WithTimeout(context.Background(), topSampleDuration+3*requestTimeout)
		s.cancel = cancel
		s.wg.Go(func() {
			defer cancel()
			view := sampleTop(ctx, source.conn)
			s.mu.Lock()
			defer s.mu.Unlock()
			s.cancel = nil
			s.last = view
			s.sampledAt = time.Now()
		})
	}
	if time.Since(s.sampledAt) > maxTopSampleAge {
		return &topview.View{Summary: "Sampling…"}
	}
	return s.last
}

// close cancels a running sample and waits for it.
func (s *topSampler) close() {
	s.mu.Lock()
	if s.cancel != nil {
		s.cancel()
	}
	s.mu.Unlock()
	s.wg.Wait()
}

func sampleTop(ctx context.Context, conn *grpc.ClientConn) *topview.View {
	request := &metastorepb.TopRequest{DurationMillis: topSampleDuration.Milliseconds()}
	r, err := metastorepb.NewTopClient(conn).Sample(ctx, request)
	switch {
	case status.Code(err) == codes.Unimplemented: // etcd and older versions
		return nil
	case err != nil:
		return &topview.View{Summary: "Cannot sample the load: " + describeError(err)}
	}
	view := topview.New(r)
	return &view
}
