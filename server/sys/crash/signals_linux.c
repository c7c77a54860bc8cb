// The package comment in crash.go explains these handlers.

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

// Shells and container runtimes report death by a signal as signal_base plus its number.
enum { signal_base = 128 };
enum { max_traceback_bytes = 1 << 20, max_silence_millis = 1000 };

static int core_dumps;

static void say(const char *text) { (void)!write(STDERR_FILENO, text, strlen(text)); }

// terminate takes the signal's default action, and exits if that is ignored, as it is for PID 1.
static void terminate(int sig) {
  sigset_t set;
  sigemptyset(&set);
  sigaddset(&set, sig);
  signal(sig, SIG_DFL);
  pthread_sigmask(SIG_UNBLOCK, &set, NULL);
  raise(sig);
  _exit(signal_base + sig);
}

// crashed runs after the runtime's traceback, or at once on a thread that the runtime does not know.
static void crashed(int sig) {
  (void)sig;
  if (core_dumps) terminate(SIGABRT);
  _exit(signal_base + SIGABRT);
}

// faulted handles a fault in C code. SIGABRT stays blocked until it returns, so the runtime's
// traceback shows the faulting instruction.
static void faulted(int sig) {
  say(sig == SIGSEGV ? "SIGSEGV" : sig == SIGBUS ? "SIGBUS" : "SIGFPE");
  say(" in C code\n");
  raise(SIGABRT);
}

static void install(int sig, void (*handler)(int)) {
  struct sigaction old, action = {.sa_handler = handler, .sa_flags = SA_ONSTACK};
  sigfillset(&action.sa_mask);
  if (sigaction(sig, NULL, &old) == 0 && old.sa_handler == SIG_DFL) sigaction(sig, &action, NULL);
}

__attribute__((constructor)) static void install_all(void) {
  const char *traceback = getenv("GOTRACEBACK");
  core_dumps = traceback != NULL && strcmp(traceback, "crash") == 0;
  install(SIGHUP, terminate);
  install(SIGINT, terminate);
  install(SIGTERM, terminate);
  install(SIGABRT, crashed);
  install(SIGQUIT, crashed); // a crashing runtime relays it to all threads
  install(SIGILL, crashed);
  install(SIGTRAP, crashed);
  install(SIGSEGV, faulted);
  install(SIGBUS, faulted);
  install(SIGFPE, faulted);
}

// count_traceback exits the process once the traceback on a file descriptor is too long or has ended.
// After a signal, the runtime would wait up to 10 seconds for threads that never print their stacks.
static void *count_traceback(void *fd) {
  struct pollfd output = {.fd = (int)(intptr_t)fd, .events = POLLIN};
  char buffer[4096];
  for (ssize_t total = 0, n; total < max_traceback_bytes; total += n > 0 ? n : 0) {
    if (total > 0 && poll(&output, 1, max_silence_millis) == 0) crashed(SIGABRT);
    n = read(output.fd, buffer, sizeof buffer);
    if (n == 0 || (n < 0 && errno != EINTR)) return NULL;
  }
  say("\ntraceback truncated; set GOTRACEBACK=all to get all goroutines\n");
  crashed(SIGABRT);
  return NULL;
}

// metastore_limit_traceback starts a thread that reads fd and takes no signals. It returns 0 on success.
int metastore_limit_traceback(int fd) {
  sigset_t all, old;
  pthread_t thread;
  sigfillset(&all);
  pthread_sigmask(SIG_SETMASK, &all, &old);
  int err = pthread_create(&thread, NULL, count_traceback, (void *)(intptr_t)fd);
  pthread_sigmask(SIG_SETMASK, &old, NULL);
  return err;
}
