package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// initSubcommand is the first argument that makes this binary act as the init process (PID 1) of a test's
// namespaces.
const initSubcommand = "inside-namespaces"

// isolatedCommand returns a command that re-executes this binary as PID 1 of new namespaces. The child
// bind-mounts privateDir on mountPoint, mounts a tmpfs on tmpfsDir unless that is empty, and runs argv in dir.
// All processes in the namespaces are killed when ctx is done or this process exits.
func isolatedCommand(ctx context.Context, privateDir, mountPoint, tmpfsDir, dir string, argv []string) *exec.Cmd {
	self, err := os.Executable()
	if err != nil {
		self = os.Args[0]
	}
	cmd := exec.CommandContext(ctx, self, append([]string{initSubcommand, privateDir, mountPoint, tmpfsDir, dir}, argv...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: unix.CLONE_NEWNET | unix.CLONE_NEWPID | unix.CLONE_NEWIPC | unix.CLONE_NEWNS,
		Pdeathsig:  syscall.SIGKILL,
	}
	if uid := os.Getuid(); uid != 0 {
		cmd.SysProcAttr.Cloneflags |= unix.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: uid, Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}}
	}
	return cmd
}

// runInit is the main function of PID 1 in the namespaces. It returns the command's exit code.
func runInit(args []string) int {
	if len(args) < 5 {
		fmt.Fprintln(os.Stderr, "conformance: too few arguments for "+initSubcommand)
		return 2
	}
	privateDir, mountPoint, tmpfsDir, dir, argv := args[0], args[1], args[2], args[3], args[4:]
	if err := setUpNamespaces(privateDir, mountPoint, tmpfsDir); err != nil {
		fmt.Fprintln(os.Stderr, "conformance: set up namespaces:", err)
		return 2
	}
	p, err := os.StartProcess(argv[0], argv, &os.ProcAttr{Dir: dir, Env: os.Environ(), Files: []*os.File{nil, os.Stdout, os.Stderr}})
	if err != nil {
		fmt.Fprintln(os.Stderr, "conformance:", err)
		return 2
	}
	return reap(p.Pid)
}

// setUpNamespaces creates the mounts that a test needs, and brings up the loopback device.
func setUpNamespaces(privateDir, mountPoint, tmpfsDir string) error {
	if err := unix.Mount("none", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}
	if err := unix.Mount("proc", "/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
		return fmt.Errorf("mount /proc: %w", err)
	}
	if err := unix.Mount(privateDir, mountPoint, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
		return fmt.Errorf("mount %s as %s: %w", privateDir, mountPoint, err)
	}
	if tmpfsDir != "" {
		if err := unix.Mount("tmpfs", tmpfsDir, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=755"); err != nil {
			return fmt.Errorf("mount a tmpfs on %s: %w", tmpfsDir, err)
		}
	}
	if hosts := filepath.Join(privateDir, hostsName); isFile(hosts) {
		if err := unix.Mount(hosts, "/etc/hosts", "", unix.MS_BIND, ""); err != nil {
			return fmt.Errorf("mount /etc/hosts: %w", err)
		}
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }() // the socket is only used for an ioctl
	lo, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	lo.SetUint16(unix.IFF_UP | unix.IFF_RUNNING)
	if err := unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, lo); err != nil {
		return fmt.Errorf("bring up the loopback device: %w", err)
	}
	return nil
}

// hostsName is the file in a test's private directory that is mounted as /etc/hosts.
const hostsName = "hosts"

func isFile(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode().IsRegular()
}

// reap waits for the child pid and returns its exit code. Meanwhile it reaps the orphans that PID 1 inherits.
func reap(pid int) int {
	for {
		var status syscall.WaitStatus
		got, err := syscall.Wait4(-1, &status, 0, nil)
		switch {
		case errors.Is(err, syscall.EINTR):
		case err != nil:
			fmt.Fprintln(os.Stderr, "conformance: wait:", err)
			return 2
		case got == pid && status.Signaled():
			return 128 + int(status.Signal())
		case got == pid:
			return status.ExitStatus()
		}
	}
}

// findMountPoint returns a standard directory on which a test's private directory can be mounted without
// hiding any of the needed paths. The name is short because it becomes part of Unix socket paths.
func findMountPoint(needed ...string) (string, error) {
	for _, dir := range []string{"/mnt", "/srv", "/media", "/opt"} {
		if info, err := os.Stat(dir); err != nil || !info.IsDir() {
			continue
		}
		hides := false
		for _, n := range needed {
			hides = hides || strings.HasPrefix(n, dir+"/")
		}
		if !hides {
			return dir, nil
		}
	}
	return "", errors.New("no mount point for the test directory: /mnt, /srv, /media and /opt are all in use or missing")
}
