package peer

import "net/url"

// Peer URLs may name Unix sockets, as in etcd: unix://PATH, or unixs://PATH with TLS.
// HTTP has no such URLs, so requests to a socket have this host name.
const socketName = "localhost"

func isSocket(u *url.URL) bool { return u.Scheme == "unix" || u.Scheme == "unixs" }

func isSecure(u *url.URL) bool { return u.Scheme == "https" || u.Scheme == "unixs" }

// webURL returns the HTTP URL for a peer URL, without a path.
func webURL(u *url.URL) *url.URL {
	w := &url.URL{Scheme: "http", Host: u.Host}
	if isSecure(u) {
		w.Scheme = "https"
	}
	if isSocket(u) {
		w.Host = socketName
	}
	return w
}
