package auth

import (
	"fmt"
	"strings"
)

// TokenScheme is the token type selected by --auth-token. The zero value means simple tokens.
type TokenScheme struct {
	// JWT signs and verifies the tokens if the token type is "jwt". It is nil otherwise.
	JWT *JWT
	// TokensDisabled is true if --auth-token is empty. No tokens are issued then, so password authentication
	// is impossible.
	TokensDisabled bool
}

// ParseTokenScheme parses the value of --auth-token: "simple", "jwt" followed by comma-separated options, or an
// empty string.
func ParseTokenScheme(value string) (TokenScheme, error) {
	kind, rest, more := strings.Cut(value, ",")
	options := map[string]string{}
	for more {
		var pair string
		pair, rest, more = strings.Cut(rest, ",")
		parts := strings.Split(pair, "=")
		if len(parts) != 2 {
			return TokenScheme{}, fmt.Errorf("%w: option %q must have the form name=value", ErrInvalidOptions, pair)
		}
		if _, twice := options[parts[0]]; twice {
			return TokenScheme{}, fmt.Errorf("%w: duplicate option %s", ErrInvalidOptions, parts[0])
		}
		options[parts[0]] = parts[1]
	}
	switch kind {
	case "simple":
		return TokenScheme{}, nil
	case "jwt":
		j, err := newJWT(options)
		return TokenScheme{JWT: j}, err
	case "":
		return TokenScheme{TokensDisabled: true}, nil
	}
	return TokenScheme{}, fmt.Errorf("%w: unknown token type %q", ErrInvalidOptions, kind)
}
