//go:build !linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
)

const (
	initSubcommand = "inside-namespaces"
	hostsName      = "hosts"
)

var errNeedsLinux = errors.New("the conformance suites require Linux namespaces")

func isolatedCommand(ctx context.Context, _, _, _, _ string, argv []string) *exec.Cmd {
	return exec.CommandContext(ctx, argv[0], argv[1:]...)
}

func runInit([]string) int {
	fmt.Fprintln(os.Stderr, "conformance:", errNeedsLinux)
	return 2
}

func runServer([]string) error { return errNeedsLinux }

func findMountPoint(...string) (string, error) { return "", errNeedsLinux }
