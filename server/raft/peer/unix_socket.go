package peer

import "net/url"

// As in etcd, a peer URL may name a Unix socket: unix://PATH, or unixs://PATH with TLS. HTTP has no such
// URLs, so requests to a socket use socketHost as their host name.
const socketHost = "localhost"

func isSocket(u *url.URL) bool { return u.Scheme == "unix" || u.Scheme == "unixs" }

func isSecure(u *url.URL) bool { return u.Scheme == "https" || u.Scheme == "unixs" }

// httpURL returns the HTTP base URL for a peer URL.
func httpURL(u *url.URL) *url.URL {
	w := &url.URL{Scheme: "http", Host: u.Host}
	if isSecure(u) {
		w.Scheme = "https"
	}
	if isSocket(u) {
		w.Host = socketHost
	}
	return w
}
