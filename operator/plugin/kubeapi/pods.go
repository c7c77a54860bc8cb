package kubeapi

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/portforward"
	"k8s.io/client-go/tools/remotecommand"
	"k8s.io/client-go/transport/spdy"
	"k8s.io/streaming/pkg/httpstream"
)

// maxPodResponseBytes limits the size of the response that HTTPGetFromPod reads.
const maxPodResponseBytes = 32 << 20

func (c *Client) newPodRequest(verb string, pod *corev1.Pod, subresource string) *rest.Request {
	return c.restClient.Verb(verb).AbsPath("/api/v1/namespaces", pod.Namespace, "pods", pod.Name, subresource)
}

// LogOptions selects the part of a log to read. Each line is prefixed with a timestamp and a space.
type LogOptions struct {
	Container        string
	Follow, Previous bool
	// Since excludes older log lines, unless it is zero.
	Since time.Time
	// TailLines limits the log to its last lines, unless it is negative.
	TailLines int64
}

// OpenPodLog opens the log of a container.
func (c *Client) OpenPodLog(ctx context.Context, pod *corev1.Pod, o LogOptions) (io.ReadCloser, error) {
	r := c.newPodRequest(http.MethodGet, pod, "log").Param("container", o.Container).Param("timestamps", "true").
		Param("follow", strconv.FormatBool(o.Follow)).Param("previous", strconv.FormatBool(o.Previous))
	if !o.Since.IsZero() {
		r.Param("sinceTime", o.Since.UTC().Format(time.RFC3339))
	}
	if o.TailLines >= 0 {
		r.Param("tailLines", strconv.FormatInt(o.TailLines, 10))
	}
	log, err := r.Stream(ctx)
	return log, wrapErrorWithAdvice("read the log of "+pod.Name, err)
}

// IOStreams holds a command's stdin, stdout and stderr. In may be nil.
type IOStreams struct {
	In       io.Reader
	Out, Err io.Writer
}

// Exec runs a command in a container. If the command exits with a non-zero code, the error wraps client-go's
// exec.ExitError.
func (c *Client) Exec(ctx context.Context, pod *corev1.Pod, container string, command []string, s IOStreams) error {
	r := c.newPodRequest(http.MethodPost, pod, "exec").Param("container", container).
		Param("stdin", strconv.FormatBool(s.In != nil)).Param("stdout", "true").Param("stderr", "true")
	for _, word := range command {
		r.Param("command", word)
	}
	executor, err := c.newExecutor(r)
	if err == nil {
		err = executor.StreamWithContext(ctx, remotecommand.StreamOptions{Stdin: s.In, Stdout: s.Out, Stderr: s.Err})
	}
	return wrapErrorWithAdvice("run a command in "+pod.Name, err)
}

// newExecutor returns an executor that tries WebSockets and falls back to SPDY, as kubectl does.
func (c *Client) newExecutor(r *rest.Request) (remotecommand.Executor, error) {
	first, err := remotecommand.NewWebSocketExecutor(c.restConfig, http.MethodGet, r.URL().String())
	if err != nil {
		return nil, err
	}
	second, err := remotecommand.NewSPDYExecutor(c.restConfig, http.MethodPost, r.URL())
	if err != nil {
		return nil, err
	}
	return remotecommand.NewFallbackExecutor(first, second, func(err error) bool {
		return httpstream.IsUpgradeFailure(err) || httpstream.IsHTTPSProxyError(err)
	})
}

// HTTPGetFromPod sends an HTTP GET request to a port of a pod and returns the response body. It uses port forwarding,
// because a NetworkPolicy may block the API server's pod proxy.
func (c *Client) HTTPGetFromPod(ctx context.Context, pod *corev1.Pod, port int32, path string) (body []byte, err error) {
	defer func() { err = wrapErrorWithAdvice(fmt.Sprintf("get %s from %s", path, pod.Name), err) }()
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel() // canceling the context also stops the port forwarding
	local, err := c.forwardPort(ctx, pod, port)
	if err != nil {
		return nil, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("http://127.0.0.1:%d%s", local, path), nil)
	if err != nil {
		return nil, err
	}
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("unexpected HTTP status %s", response.Status)
	}
	return io.ReadAll(io.LimitReader(response.Body, maxPodResponseBytes))
}

// forwardPort forwards a local port to a port of a pod until ctx is canceled.
func (c *Client) forwardPort(ctx context.Context, pod *corev1.Pod, port int32) (local uint16, err error) {
	transport, upgrader, err := spdy.RoundTripperFor(c.restConfig)
	if err != nil {
		return 0, err
	}
	dialer := spdy.NewDialer(upgrader, &http.Client{Transport: transport}, http.MethodPost,
		c.newPodRequest(http.MethodPost, pod, "portforward").URL())
	ready := make(chan struct{})
	ended := make(chan error, 1)
	forwarder, err := portforward.NewOnAddresses(dialer, []string{"127.0.0.1"}, []string{fmt.Sprint(":", port)},
		ctx.Done(), ready, io.Discard, io.Discard)
	if err != nil {
		return 0, err
	}
	// Nothing waits for this goroutine to exit, because its dial cannot be canceled.
	go func() { ended <- forwarder.ForwardPorts() }()
	select {
	case <-ready:
	case err := <-ended:
		if err == nil {
			err = ctx.Err()
		}
		return 0, err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	ports, err := forwarder.GetPorts()
	if err != nil {
		return 0, err
	}
	return ports[0].Local, nil
}
