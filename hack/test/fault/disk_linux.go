package fault

import (
	"errors"
	"fmt"
	"os/exec"
	"runtime"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// startWithSyncHook starts cmd, and calls beforeSync before each of its fsyncs proceeds. It uses seccomp_unotify(2),
// which unlike ptrace slows no other system call.
func startWithSyncHook(cmd *exec.Cmd, beforeSync func()) error {
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // The process inherits this thread's filter, and the thread exits with the goroutine.
		listener, err := installSyncFilter()
		if err != nil {
			started <- fmt.Errorf("intercept fsync: %w: %w", errors.ErrUnsupported, err)
			return
		}
		go serveSyncs(listener, beforeSync)
		started <- cmd.Start()
	}()
	return <-started
}

// installSyncFilter makes the fsyncs of this thread and its children wait for a response on the returned descriptor.
func installSyncFilter() (listener uintptr, err error) {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the system call's number
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FSYNC, Jt: 2},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, err
	}
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER,
		unix.SECCOMP_FILTER_FLAG_NEW_LISTENER|unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV,
		uintptr(unsafe.Pointer(&unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]})))
	if errno != 0 {
		return 0, errno
	}
	return listener, nil
}

// serveSyncs responds to fsyncs until no thread uses the filter, and then closes the listener.
func serveSyncs(listener uintptr, beforeSync func()) {
	var pending sync.WaitGroup
	poll := []unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}
	for poll[0].Revents&unix.POLLHUP == 0 {
		if _, err := unix.Poll(poll, -1); err != nil || poll[0].Revents&unix.POLLIN == 0 {
			continue
		}
		var request [10]uint64 // struct seccomp_notif, which begins with its ID
		if !ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_RECV, &request[0]) {
			continue // A signal has interrupted the fsync.
		}
		pending.Go(func() {
			beforeSync()
			response := [3]uint64{request[0], 0, unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE << 32} // struct seccomp_notif_resp
			ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_SEND, &response[0])                      // It fails if the process has exited.
		})
	}
	pending.Wait()
	_ = unix.Close(int(listener))
}

func ioctl(fd, operation uintptr, argument *uint64) (ok bool) {
	for {
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, fd, operation, uintptr(unsafe.Pointer(argument))); errno != unix.EINTR {
			return errno == 0
		}
	}
}
