package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"
)

const (
	passwordStdinFlag  = "password-stdin"
	passwordStdinUsage = "Read the password for --user from standard input, up to EOF or a NUL byte. On a terminal, prompt for it."
	maxPasswordBytes   = 4096
)

// resolveCredentials sets c.username and c.password. The password comes from standard input, from --user or from the
// environment, in that order. If both variables are in use, the name may contain a colon, as in system:backup.
func (c *connectionFlags) resolveCredentials(in io.Reader) (err error) {
	c.username = c.user
	if c.readPasswordFromStdin {
		c.password, err = readPassword(in, c.user)
		return err
	}
	// The variable is not trimmed: the operator sets the root password to the exact bytes of a Secret.
	c.password = os.Getenv(connectionEnvVar("password"))
	allowsColon := c.allowColonInUserFlag || isUserFromEnvironment(c.user)
	if allowsColon && c.password != "" {
		return nil
	}
	if name, password, found := strings.Cut(c.user, ":"); found {
		c.username = name
		c.password = password
	}
	return nil
}

func isUserFromEnvironment(user string) bool {
	return user != "" && user == os.Getenv(connectionEnvVar("user"))
}

// readPassword implements --password-stdin. It stops reading at a NUL byte, so that the command can consume
// the rest of the input. At EOF, it strips one trailing newline, as added by echo. On a terminal, it prompts
// for the password.
func readPassword(in io.Reader, user string) (string, error) {
	if user == "" || strings.Contains(user, ":") {
		return "", usageError(errors.New("--password-stdin requires --user=NAME, without a password"))
	}
	if terminal, ok := in.(*os.File); ok && term.IsTerminal(int(terminal.Fd())) {
		fmt.Fprint(os.Stderr, "Password: ")
		defer fmt.Fprintln(os.Stderr)
		typed, err := term.ReadPassword(int(terminal.Fd()))
		if err != nil {
			return "", fmt.Errorf("read the password: %w", err)
		}
		in = bytes.NewReader(typed)
	}
	var password []byte
	for b := []byte{0}; len(password) <= maxPasswordBytes; password = append(password, b[0]) {
		_, err := io.ReadFull(in, b)
		if errors.Is(err, io.EOF) {
			password = []byte(strings.TrimSuffix(strings.TrimSuffix(string(password), "\n"), "\r"))
			b[0] = 0
		} else if err != nil {
			return "", fmt.Errorf("--password-stdin: %w", err)
		}
		if b[0] == 0 && len(password) == 0 {
			return "", usageError(errors.New("--password-stdin: no password on standard input"))
		}
		if b[0] == 0 {
			return string(password), nil
		}
	}
	return "", usageError(fmt.Errorf("--password-stdin: the password is too long; the limit is %d bytes", maxPasswordBytes))
}
