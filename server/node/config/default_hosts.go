package config

import (
	"errors"
	"net"
	"strings"
)

// KnownDefaultKeyspaceHosts returns the hosts under which clients are expected to use the default keyspace:
// DefaultKeyspaceHosts, localhost and the advertised DNS names. An advertised IP address is not among them,
// because it is what a client sends after resolving a keyspace's name itself.
func (c *Config) KnownDefaultKeyspaceHosts() []string {
	hosts := append(c.listedDefaultKeyspaceHosts(), "localhost")
	for _, u := range c.AdvertiseClientURLs {
		if host := strings.TrimRight(u.Hostname(), "."); isValidDomainName(host) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

func (c *Config) listedDefaultKeyspaceHosts() []string {
	return strings.FieldsFunc(c.DefaultKeyspaceHosts, func(r rune) bool { return r == ',' || r == ' ' })
}

func (c *Config) validateDefaultKeyspaceHosts() error {
	if c.RejectUnknownHosts && c.KeyspaceDomain == "" {
		return errors.New("--reject-unknown-hosts requires --keyspace-domain")
	}
	for _, host := range c.listedDefaultKeyspaceHosts() {
		if net.ParseIP(host) == nil && !isValidDomainName(strings.TrimPrefix(host, "*.")) {
			return invalidFlagError("default-keyspace-hosts", c.DefaultKeyspaceHosts,
				"a comma-separated list of host names, *.DOMAIN or IP addresses, without ports")
		}
	}
	return nil
}
