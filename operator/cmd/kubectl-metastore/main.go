// Command kubectl-metastore is the kubectl plugin for MetaStore clusters.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/go-logr/logr"
	_ "k8s.io/client-go/plugin/pkg/client/auth" // register the auth providers, such as OIDC, that a kubeconfig may use
	"k8s.io/client-go/util/exec"
	"k8s.io/klog/v2"

	"metastore.io/metastore/operator/plugin"
	"metastore.io/metastore/operator/plugin/kubeapi"
)

func main() { os.Exit(run()) }

func run() int {
	klog.SetLogger(logr.Discard()) // silence client-go, which would log errors that it also returns to us
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	// After the first signal, restore the default handling so that a second signal kills the process.
	context.AfterFunc(ctx, stop)
	err := plugin.New(kubeapi.IOStreams{In: os.Stdin, Out: os.Stdout, Err: os.Stderr}).ExecuteContext(ctx)
	var exited exec.ExitError
	switch {
	case err == nil:
		return 0
	case errors.As(err, &exited): // a command that ran in a pod failed, and has already printed its own error
		return exited.ExitStatus()
	}
	fmt.Fprintln(os.Stderr, "error:", err)
	return 1
}
