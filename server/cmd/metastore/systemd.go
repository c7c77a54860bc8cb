package main

import (
	"context"
	"log/slog"

	"github.com/coreos/go-systemd/v22/daemon"
)

// notifySystemd waits until ready is closed and then reports readiness to systemd, which a unit with
// Type=notify requires. Without systemd, the notification does nothing.
func notifySystemd(ctx context.Context, ready <-chan struct{}, lg *slog.Logger) {
	select {
	case <-ctx.Done():
		return
	case <-ready:
	}
	if _, err := daemon.SdNotify(false, daemon.SdNotifyReady); err != nil {
		lg.Error("failed to notify systemd for readiness", "error", err)
	}
}
