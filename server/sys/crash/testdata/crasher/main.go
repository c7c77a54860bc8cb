// Command crasher crashes in the way that its argument names. It is a command because tests cannot use cgo.
package main

/*
#include <pthread.h>
#include <stdlib.h>
#include <unistd.h>

static void *fail(void *aborts) {
  if (aborts) abort();
  return *(void *volatile *)aborts;
}

static void *idle(void *unused) { for (;;) pause(); }

// Like RocksDB, it has threads that the Go runtime does not know.
static void fail_in_c(long aborts, int in_thread) {
  pthread_t t;
  pthread_create(&t, NULL, in_thread ? fail : idle, (void *)aborts);
  if (!in_thread) fail((void *)aborts);
}
*/
import "C"

import (
	"os"
	"sync"
	"syscall"
	"time"

	"metastore.io/metastore/server/sys/crash"
)

func main() {
	crash.ConfigureCrashHandling()
	switch os.Args[1] {
	case "panic":
		go panic("a bug")
	case "panic-among-many":
		for range 20_000 {
			go time.Sleep(time.Hour)
		}
		panic("a bug")
	case "nil":
		_ = *(*int)(nil)
	case "fatal":
		new(sync.Mutex).Unlock()
	case "abort":
		C.fail_in_c(1, 0)
	case "abort-in-thread":
		C.fail_in_c(1, 1)
	case "segv":
		C.fail_in_c(0, 0)
	case "segv-in-thread":
		C.fail_in_c(0, 1)
	case "term":
		_ = syscall.Kill(os.Getpid(), syscall.SIGTERM)
	}
	time.Sleep(time.Hour)
}
