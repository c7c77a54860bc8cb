package peer

import "net/url"

// As in etcd, a peer URL may name a Unix socket: unix://PATH, or unixs://PATH with TLS. HTTP has no such
// URLs, so requests to a socket use unixSocketHostName as their host name.
const unixSocketHostName = "localhost"

func isUnixSocketURL(u *url.URL) bool { return u.Scheme == "unix" || u.Scheme == "unixs" }

func isTLSURL(u *url.URL) bool { return u.Scheme == "https" || u.Scheme == "unixs" }

// httpBaseURL returns the HTTP base URL for a peer URL.
func httpBaseURL(u *url.URL) *url.URL {
	w := &url.URL{Scheme: "http", Host: u.Host}
	if isTLSURL(u) {
		w.Scheme = "https"
	}
	if isUnixSocketURL(u) {
		w.Host = unixSocketHostName
	}
	return w
}
