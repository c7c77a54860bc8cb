package main

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/test/system/member"
)

// A member notifies systemd only when it can serve: here, once the second of two members completes the
// quorum.
func TestSystemdNotification(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp("", "notify") // socket paths have a length limit
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	members := member.NewCluster(t, config.EngineMemory, 2)
	said := make(chan string, 1)
	path := filepath.Join(dir, "s")
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	go func() {
		b := make([]byte, 4096)
		n, _ := socket.Read(b) // Read fails when the test ends and closes the socket
		said <- string(b[:n])
	}()
	members[0].Env = []string{"NOTIFY_SOCKET=" + path}
	members[0].Start()
	member.Eventually(t, member.StartTimeout, func() error {
		conn, err := net.Dial("tcp", members[0].ClientAddr)
		if err == nil {
			err = conn.Close()
		}
		return err
	})
	select {
	case s := <-said:
		t.Fatalf("without a quorum it says %q", s)
	default:
	}
	members[1].Start()
	members[0].WaitServing()
	if s := <-said; !strings.Contains(s, "READY=1") {
		t.Errorf("it says %q", s)
	}
}
