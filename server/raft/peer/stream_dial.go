package peer

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"
)

const (
	// maxErrorBodyBytes limits how much of an error response is read.
	maxErrorBodyBytes = 1024
	// An unreachable peer is first logged after outageLogDelay. After that, a different error is logged at
	// most once per outageLogDelay, and the same error once per outageLogInterval.
	outageLogDelay    = 3 * time.Second
	outageLogInterval = time.Minute
)

// dial opens a stream connection for Raft messages.
func (s *streamSender) dial() (net.Conn, error) {
	u, err := url.Parse(s.currentURL())
	if err != nil {
		return nil, err
	}
	conn, err := s.transport.cfg.Dialer.dialURL(s.ctx, u)
	if err != nil {
		return nil, err
	}
	if isTLSURL(u) {
		conn, err = s.transport.cfg.Dialer.tlsHandshake(s.ctx, conn, httpBaseURL(u).Hostname())
		if err != nil {
			return nil, err
		}
	}
	if err := s.upgradeToRaftStream(conn, u); err != nil {
		_ = conn.Close() // the earlier error is more useful than an error from Close
		return nil, err
	}
	return conn, nil
}

// upgradeToRaftStream performs the HTTP upgrade to the framed Raft protocol.
func (s *streamSender) upgradeToRaftStream(conn net.Conn, u *url.URL) error {
	req, err := http.NewRequest(http.MethodPost, httpBaseURL(u).String()+pathRaftStream, nil)
	if err != nil {
		return err
	}
	s.transport.setPeerHeaders(req, s.peerID)
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", httpUpgradeProtocol)
	if err := conn.SetDeadline(time.Now().Add(keepaliveTimeout)); err != nil {
		return err
	}
	if err := req.Write(conn); err != nil {
		return err
	}
	resp, err := http.ReadResponse(bufio.NewReaderSize(conn, 4096), req)
	if err != nil {
		return err
	}
	if resp.StatusCode == http.StatusSwitchingProtocols {
		_ = resp.Body.Close() // a 101 response has no body
		return conn.SetDeadline(time.Time{})
	}
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxErrorBodyBytes))
	if err = errors.Join(err, resp.Body.Close()); err != nil {
		return err
	}
	switch resp.StatusCode {
	case http.StatusGone:
		s.transport.cfg.Handler.HandleOwnRemoval()
		return ErrRemoved
	case http.StatusPreconditionFailed:
		return fmt.Errorf("%w: %s", ErrIDMismatch, strings.TrimSpace(string(text)))
	}
	return fmt.Errorf("the peer responded with %s: %s", resp.Status, strings.TrimSpace(string(text)))
}

// connectionOutage records since when a peer has been unreachable, and when and with which error that was
// last logged.
type connectionOutage struct {
	startedAt, lastLoggedAt time.Time
	lastLoggedReason        string
}

// logOutage logs why the peer is unreachable, once that has lasted for outageLogDelay. This log line is
// where to look if a cluster does not form.
func (s *streamSender) logOutage(err error) {
	o := &s.outageLogState
	now := time.Now()
	if o.startedAt.IsZero() {
		o.startedAt = now
	}
	interval := outageLogDelay // also rate-limit errors that differ from the last one, since each peer URL may fail differently
	if o.lastLoggedReason == err.Error() {
		interval = outageLogInterval
	}
	if now.Sub(o.startedAt) < outageLogDelay || now.Sub(o.lastLoggedAt) < interval {
		return
	}
	o.lastLoggedAt = now
	o.lastLoggedReason = err.Error()
	advice := "check that the member is running and that its peer URLs are correct"
	if errors.Is(err, ErrIDMismatch) {
		advice = "all members of a cluster must start with the same --initial-cluster and --initial-cluster-token, and be restored " +
			"from the same snapshot or point in time with the same --bump-revision"
	}
	s.transport.cfg.Logger.Warn("peer is unreachable", "peer", fmt.Sprintf("%x", s.peerID), "urls", s.peerURLs,
		"error", err, "advice", advice)
}
