package audit

import (
	"fmt"
	"strings"
)

// Level is the least detailed setting of --audit-level that records a request. The zero value is not a level.
type Level uint8

// Each level includes those before it.
const (
	Admin Level = iota + 1
	Writes
	All
)

// DefaultKeyspace is the name of the default keyspace in entries and exemptions. No tenant can have this name.
const DefaultKeyspace = "default"

// Config holds the values of the audit flags.
type Config struct {
	// Path is a file, "stdout" or "stderr". If it is empty, there is no audit log.
	Path string
	// Level is "admin", "writes" or "all". The default is "admin".
	Level string
	// Exempt is a comma-separated list of NAME or KEYSPACE/NAME.
	Exempt string
}

// identity is a name, together with the keyspace whose users or CAs vouch for it.
type identity struct{ keyspace, name string }

// Validate returns an error if a flag has an invalid value.
func (c Config) Validate() error {
	_, _, err := c.parse()
	return err
}

func (c Config) parse() (Level, map[identity]bool, error) {
	level := map[string]Level{"": Admin, "admin": Admin, "writes": Writes, "all": All}[c.Level]
	if level == 0 {
		return 0, nil, fmt.Errorf("--audit-level=%s is not valid: expected admin, writes or all", c.Level)
	}
	exempt := map[identity]bool{}
	for item := range strings.FieldsFuncSeq(c.Exempt, func(r rune) bool { return r == ',' }) {
		keyspace, name, ok := strings.Cut(strings.TrimSpace(item), "/")
		if !ok {
			name = keyspace
			keyspace = DefaultKeyspace
		}
		if keyspace == "" || name == "" {
			return 0, nil, fmt.Errorf("--audit-exempt=%s is not valid: expected a comma-separated list of NAME or "+
				"KEYSPACE/NAME", c.Exempt)
		}
		exempt[identity{keyspace, name}] = true
	}
	return level, exempt, nil
}
