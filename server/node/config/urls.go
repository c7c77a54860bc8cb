package config

import (
	"net"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// bracketedIPv4Pattern matches an IPv4 address in brackets. Some scripts put brackets around every address.
var bracketedIPv4Pattern = regexp.MustCompile(`//\[([0-9.]+)\]`)

// ParseURLs parses a comma-separated list of URLs and drops duplicates.
func ParseURLs(flag, list string) ([]url.URL, error) {
	var urls []url.URL
	for _, s := range strings.Split(list, ",") {
		if s = strings.TrimSpace(s); s == "" {
			continue
		}
		u, err := url.Parse(bracketedIPv4Pattern.ReplaceAllString(s, "//$1"))
		if err != nil {
			return nil, invalidFlagError(flag, s, "a URL such as http://10.0.0.1:2379")
		}
		if !slices.Contains(urls, *u) {
			urls = append(urls, *u)
		}
	}
	return urls, nil
}

// ListenAddress returns the address that a listener for u binds to: a host and port, or a socket path.
func ListenAddress(u url.URL) string {
	if isUnixSocketURL(u) {
		return u.Host + u.Path
	}
	return u.Host
}

func isUnixSocketURL(u url.URL) bool { return u.Scheme == "unix" || u.Scheme == "unixs" }

// IsTLS reports whether u is served with TLS.
func IsTLS(u url.URL) bool { return u.Scheme == "https" || u.Scheme == "unixs" }

// URLStrings converts URLs to strings.
func URLStrings(urls []url.URL) []string {
	out := make([]string, len(urls))
	for i, u := range urls {
		out[i] = u.String()
	}
	return out
}

// checkURL rejects a URL that a member cannot listen on or, for an advertised URL, cannot be reached at.
func checkURL(flag string, u url.URL, listen bool) error {
	switch u.Scheme {
	case "http", "https":
	case "unix", "unixs":
		if ListenAddress(u) == "" {
			return invalidFlagError(flag, u.String(), "a socket path such as unix:///run/metastore.sock")
		}
		return nil
	default:
		return invalidFlagError(flag, u.String(), "a URL with the scheme http, https, unix or unixs")
	}
	host, port, err := net.SplitHostPort(u.Host)
	if err != nil || port == "" {
		return invalidFlagError(flag, u.String(), "a URL with a host and a port")
	}
	if u.Path != "" && u.Path != "/" {
		return invalidFlagError(flag, u.String(), "a URL without a path")
	}
	if listen && host != "localhost" && host != "" && net.ParseIP(host) == nil {
		return invalidFlagError(flag, u.String(), "a URL with an IP address, localhost or no host")
	}
	if !listen && host == "" {
		return invalidFlagError(flag, u.String(), "a URL with a host at which this member can be reached")
	}
	return nil
}
