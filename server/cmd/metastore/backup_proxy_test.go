package main

import (
	"os"
	"strings"
	"testing"
)

func TestProxyVariables(t *testing.T) {
	for value, ok := range map[string]bool{
		"http://u:p@127.0.0.1:1\n": true, "127.0.0.1:1": true, "http://u:p%23@127.0.0.1:1": true,
		"http://u:p#a%s@127.0.0.1:1": false, "http://u:1#a@127.0.0.1:1": false, "http://": false,
	} {
		t.Setenv("HTTPS_PROXY", value)
		err := checkProxyEnvironment()
		if ok != (err == nil) || ok && os.Getenv("HTTPS_PROXY") != strings.TrimSpace(value) ||
			!ok && strings.Contains(err.Error(), "127.0.0.1") {
			t.Errorf("%q becomes %q: %v", value, os.Getenv("HTTPS_PROXY"), err)
		}
	}
}
