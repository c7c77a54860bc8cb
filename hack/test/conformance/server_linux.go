package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// runServer replaces this process with the server. It returns only on failure.
func runServer(args []string) error {
	member := filepath.Join(filepath.Dir(args[0]), memberName)
	if strings.Contains(flagValue(args, "listen-client-urls"), suiteHost) { // a proxy does not have this flag
		// Concurrent tests have the same PIDs in their namespaces, so put the socket in the working
		// directory, which is private to this test.
		dir, err := os.Getwd()
		if err != nil {
			return err
		}
		socket := filepath.Join(dir, fmt.Sprintf("neighbors-%d", os.Getpid()))
		if err := startNeighbors(member, socket, flagValue(args, "quota-backend-bytes")); err != nil {
			return fmt.Errorf("start the background clients: %w", err)
		}
		args = append(args[:1:1], memberArgs(args[1:], socket)...)
	}
	return fmt.Errorf("start %s: %w", member, syscall.Exec(member, args, os.Environ()))
}

// startNeighbors starts the background client process, and redirects this process's stdout and stderr through
// it.
func startNeighbors(args ...string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	cmd := exec.Command(self, append([]string{neighborsSubcommand}, args...)...)
	cmd.Stdin = r
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	// Use a new session, so that the child outlives the server's session and can print the remaining output.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return err
	}
	return errors.Join(unix.Dup3(int(w.Fd()), 1, 0), unix.Dup3(int(w.Fd()), 2, 0))
}
