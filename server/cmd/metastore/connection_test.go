package main

import (
	"io"
	"strings"
	"testing"
)

func TestReadPassword(t *testing.T) {
	for _, c := range []struct{ user, in, password, rest, err string }{
		{user: "root", in: "top", password: "top"},
		{user: "root", in: "top\n", password: "top"},
		{user: "root", in: "top\r\n", password: "top"},
		{user: "root", in: "top\n\x00value\x00\n", password: "top\n", rest: "value\x00\n"},
		{user: "root", in: "\n", err: "no password on standard input"},
		{user: "root", in: strings.Repeat("x", maxPasswordBytes+1), err: "too long"},
		{user: "root:top", err: "requires --user=NAME"},
		{user: "", err: "requires --user=NAME"},
	} {
		in := strings.NewReader(c.in)
		password, err := readPassword(in, c.user)
		rest, _ := io.ReadAll(in)
		if password != c.password || string(rest) != c.rest || (err == nil) != (c.err == "") ||
			err != nil && !strings.Contains(err.Error(), c.err) {
			t.Errorf("user %q, input %.20q: got %q, %v, and %q is left; want %q, %q, and %q", c.user, c.in, password,
				err, rest, c.password, c.err, c.rest)
		}
	}
}
