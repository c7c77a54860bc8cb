package listen

import (
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestGateHoldsHalfOfTheConnectionsForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate := newConnGate(2)
		source := newConnQueueListener(nil)
		l := gate.newListener(source)
		go l.run()
		defer l.Close()
		dial := func() net.Conn {
			client, server := net.Pipe()
			source.enqueue(server)
			synctest.Wait()
			return client
		}
		isClosed := func(c net.Conn) bool {
			_ = c.SetReadDeadline(time.Now().Add(time.Second))
			_, err := c.Read(make([]byte, 1))
			return errors.Is(err, io.EOF)
		}
		gate.set(true)
		first := dial()
		if isClosed(first) || !isClosed(dial()) {
			t.Error("the gate does not hold exactly one connection")
		}
		if time.Sleep(maxHoldTime); !isClosed(first) {
			t.Error("the gate holds a connection forever")
		}
		dial()
		gate.set(false)
		if _, err := l.Accept(); err != nil {
			t.Error(err)
		}
	})
}
