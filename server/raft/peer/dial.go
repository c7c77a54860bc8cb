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
	// maxReasonBytes is how much of a refusal is read.
	maxReasonBytes = 1024
	// After reportAfter without a connection, the log says why. It tells another reason
	// after reportAfter at the earliest, and repeats the same one after reportAgain.
	reportAfter = 3 * time.Second
	reportAgain = time.Minute
)

// dial makes a connection for messages.
func (s *sender) dial() (net.Conn, error) {
	u, err := url.Parse(s.url())
	if err != nil {
		return nil, err
	}
	conn, err := s.t.c.Dialer.dialURL(s.ctx, u)
	if err != nil {
		return nil, err
	}
	if isSecure(u) {
		conn, err = s.t.c.Dialer.secure(s.ctx, conn, webURL(u).Hostname())
		if err != nil {
			return nil, err
		}
	}
	if err := s.upgrade(conn, u); err != nil {
		_ = conn.Close() // the reason is err
		return nil, err
	}
	return conn, nil
}

// upgrade asks the peer to take frames on the connection.
func (s *sender) upgrade(conn net.Conn, u *url.URL) error {
	req, err := http.NewRequest(http.MethodPost, webURL(u).String()+pathRaft, nil)
	if err != nil {
		return err
	}
	s.t.identify(req, s.id)
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", upgradeToken)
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
		_ = resp.Body.Close() // a switched connection has no body
		return conn.SetDeadline(time.Time{})
	}
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxReasonBytes))
	if err = errors.Join(err, resp.Body.Close()); err != nil {
		return err
	}
	switch resp.StatusCode {
	case http.StatusGone:
		s.t.c.Handler.RemovedByPeers()
		return ErrRemoved
	case http.StatusPreconditionFailed:
		return fmt.Errorf("%w: %s", ErrForeign, strings.TrimSpace(string(text)))
	}
	return fmt.Errorf("peer answers %s: %s", resp.Status, strings.TrimSpace(string(text)))
}

// outage is a time without a connection, and what the log last said about it.
type outage struct {
	began, reported time.Time
	reason          string
}

// reportOutage logs why there is no connection, once that has lasted for a while. If a
// cluster does not form, the reason is found here.
func (s *sender) reportOutage(err error) {
	o, now := &s.outage, time.Now()
	if o.began.IsZero() {
		o.began = now
	}
	pause := reportAfter // the reason may differ from URL to URL
	if o.reason == err.Error() {
		pause = reportAgain
	}
	if now.Sub(o.began) < reportAfter || now.Sub(o.reported) < pause {
		return
	}
	o.reported, o.reason = now, err.Error()
	advice := "check that the member runs and that its peer URLs are right"
	if errors.Is(err, ErrForeign) {
		advice = "members of one cluster start with the same --initial-cluster and --initial-cluster-token, and are restored from the same snapshot or point in time with the same --bump-revision"
	}
	s.t.c.Logger.Warn("peer is out of reach", "peer", fmt.Sprintf("%x", s.id), "urls", s.urls, "error", err, "advice", advice)
}
