package grpcserver

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/protobuf/proto"
)

// rawClient is an HTTP/2 client that writes single frames and may break every rule.
type rawClient struct {
	t  *testing.T
	nc net.Conn
	*http2.Framer
	block   bytes.Buffer
	encoder *hpack.Encoder
	decoder *hpack.Decoder
}

func dialRaw(t *testing.T, addr string, settings ...http2.Setting) *rawClient {
	t.Helper()
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	return newRawClient(t, nc, settings...)
}

func newRawClient(t *testing.T, nc net.Conn, settings ...http2.Setting) *rawClient {
	t.Helper()
	t.Cleanup(func() { _ = nc.Close() })
	w := &rawClient{t: t, nc: nc, Framer: http2.NewFramer(nc, nc), decoder: hpack.NewDecoder(initialHPACKTableBytes, nil)}
	w.encoder = hpack.NewEncoder(&w.block)
	w.AllowIllegalWrites = true
	w.must(nc.SetDeadline(time.Now().Add(waitLimit)))
	_, err := nc.Write([]byte(http2.ClientPreface))
	w.must(err)
	w.must(w.WriteSettings(settings...))
	return w
}

func (w *rawClient) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// fields encodes the header fields of a Put. changes lists names and values to replace or add; an empty
// value removes the field.
func (w *rawClient) fields(changes ...string) []byte {
	all := []string{
		":method", "POST", ":scheme", "http", ":path", "/etcdserverpb.KV/Put", ":authority", "a", "content-type",
		"application/grpc", "te", "trailers",
	}
	for i := 0; i < len(changes); i += 2 {
		known := false
		for j := 0; j < len(all); j += 2 {
			if all[j] == changes[i] {
				all[j+1], known = changes[i+1], true
			}
		}
		if !known {
			all = append(all, changes[i], changes[i+1])
		}
	}
	w.block.Reset()
	for i := 0; i < len(all); i += 2 {
		if all[i+1] != "" {
			w.must(w.encoder.WriteField(hpack.HeaderField{Name: all[i], Value: all[i+1]}))
		}
	}
	return w.block.Bytes()
}

func (w *rawClient) headers(id uint32, ends bool, changes ...string) {
	w.must(w.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: w.fields(changes...), EndHeaders: true, EndStream: ends}))
}

// emptyMessage is a request without fields.
var emptyMessage = make([]byte, messagePrefixBytes)

// readReply reads frames until the server ends a stream or the connection, and describes them.
func (w *rawClient) readReply() string {
	var out []string
	for {
		f, err := w.ReadFrame()
		if err != nil {
			return strings.Join(append(out, "end"), " ")
		}
		ended := false
		switch f := f.(type) {
		case *http2.HeadersFrame:
			fields, err := w.decoder.DecodeFull(f.HeaderBlockFragment())
			w.must(err)
			for _, field := range fields {
				if field.Name == ":status" || field.Name == "grpc-status" {
					out = append(out, field.Name+"="+field.Value)
				}
			}
			ended = f.StreamEnded()
		case *http2.DataFrame:
			out = append(out, fmt.Sprintf("data:%d", f.Length))
		case *http2.RSTStreamFrame:
			out, ended = append(out, "reset:"+f.ErrCode.String()), true
		case *http2.GoAwayFrame:
			out, ended = append(out, "away:"+f.ErrCode.String()), true
		}
		if ended {
			return strings.Join(out, " ")
		}
	}
}

func TestRulesOfHTTP2(t *testing.T) {
	r := start(t, "transport")
	const answered = ":status=200 data:7 grpc-status=0"
	for name, c := range map[string]struct {
		do   func(*rawClient)
		want string
	}{
		"a call": {func(w *rawClient) { w.headers(1, false); w.must(w.WriteData(1, true, emptyMessage)) }, answered},
		"headers in parts": {func(w *rawClient) {
			b := w.fields()
			w.must(w.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: b[:5]}))
			w.must(w.WriteContinuation(1, false, b[5:9]))
			w.must(w.WriteContinuation(1, true, b[9:]))
			w.must(w.WriteData(1, true, emptyMessage))
		}, answered},
		"a message in parts, padded, and trailers": {func(w *rawClient) {
			w.headers(1, false)
			w.must(w.WriteData(1, false, emptyMessage[:2]))
			w.must(w.WriteDataPadded(1, false, emptyMessage[2:], make([]byte, 30)))
			w.block.Reset()
			w.must(w.encoder.WriteField(hpack.HeaderField{Name: "more", Value: "x"}))
			w.must(w.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: w.block.Bytes(), EndHeaders: true, EndStream: true}))
		}, answered},
		"no message": {func(w *rawClient) { w.headers(1, true) }, ":status=200 grpc-status=13"},
		"two messages": {func(w *rawClient) {
			w.headers(1, false)
			w.must(w.WriteData(1, true, make([]byte, 10)))
		}, ":status=200 grpc-status=13"},
		"more to come": {func(w *rawClient) {
			w.headers(1, false)
			w.must(w.WriteData(1, false, make([]byte, 6)))
		}, ":status=200 grpc-status=13"},
		"an empty encoding": {func(w *rawClient) {
			w.fields()
			w.must(w.encoder.WriteField(hpack.HeaderField{Name: "grpc-encoding"}))
			w.must(w.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: w.block.Bytes(), EndHeaders: true}))
			w.must(w.WriteData(1, true, emptyMessage))
		}, answered},
		"a length that fits": {func(w *rawClient) {
			w.headers(1, false, "content-length", "5")
			w.must(w.WriteData(1, true, emptyMessage))
		}, answered},
		"a length too small": {func(w *rawClient) {
			w.headers(1, false, "content-length", "4")
			w.must(w.WriteData(1, true, emptyMessage))
		}, "reset:PROTOCOL_ERROR"},
		"a length too large": {func(w *rawClient) {
			w.headers(1, false, "content-length", "6")
			w.must(w.WriteData(1, true, emptyMessage))
		}, "reset:PROTOCOL_ERROR"},
		"a length without a body": {func(w *rawClient) { w.headers(1, true, "content-length", "5") }, "reset:PROTOCOL_ERROR"},
		"a length that is none":   {func(w *rawClient) { w.headers(1, true, "content-length", "5x") }, "reset:PROTOCOL_ERROR"},
		"a NUL in a value":        {func(w *rawClient) { w.headers(1, true, "x", "a\x00b") }, "reset:PROTOCOL_ERROR"},
		"a line's end in a path":  {func(w *rawClient) { w.headers(1, true, ":path", "/a\nb") }, "reset:PROTOCOL_ERROR"},
		"a return in a name":      {func(w *rawClient) { w.headers(1, true, "x\r", "a") }, "reset:PROTOCOL_ERROR"},
		"a pseudo field as trailer": {func(w *rawClient) {
			w.headers(1, false)
			w.headers(1, true)
		}, "reset:PROTOCOL_ERROR"},
		"data after all": {func(w *rawClient) {
			w.headers(1, false)
			w.must(w.WriteData(1, true, emptyMessage))
			w.readReply()
			w.must(w.WriteData(1, true, emptyMessage))
		}, "reset:STREAM_CLOSED"},
		"endless empty parts of headers": {func(w *rawClient) {
			w.must(w.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: w.fields()}))
			for w.WriteContinuation(1, false, nil) == nil { // send frames until the server closes the connection
			}
		}, "away:ENHANCE_YOUR_CALM"},
		"half a message": {func(w *rawClient) {
			w.headers(1, false)
			w.must(w.WriteData(1, true, emptyMessage[:3]))
		}, ":status=200 grpc-status=13"},
		"a wrong format": {func(w *rawClient) {
			w.headers(1, false)
			w.must(w.WriteData(1, true, []byte{9, 0, 0, 0, 0}))
		}, ":status=200 grpc-status=13"},
		"a wrong type":   {func(w *rawClient) { w.headers(1, true, "content-type", "text/plain") }, ":status=415 grpc-status=3"},
		"a wrong method": {func(w *rawClient) { w.headers(1, true, ":method", "GET") }, ":status=405 grpc-status=13"},
		"no authority":   {func(w *rawClient) { w.headers(1, true, ":authority", "") }, ":status=400 grpc-status=13"},
		"a host instead": {func(w *rawClient) {
			w.headers(1, false, ":authority", "", "host", "b")
			w.must(w.WriteData(1, true, emptyMessage))
		}, answered},
		"a wrong timeout":    {func(w *rawClient) { w.headers(1, true, "grpc-timeout", "5x") }, ":status=400 grpc-status=13"},
		"bad metadata":       {func(w *rawClient) { w.headers(1, true, "x-bin", "!") }, ":status=400 grpc-status=13"},
		"unknown encoding":   {func(w *rawClient) { w.headers(1, true, "grpc-encoding", "zip") }, ":status=200 grpc-status=12"},
		"no path":            {func(w *rawClient) { w.headers(1, true, ":path", "") }, "reset:PROTOCOL_ERROR"},
		"capital letters":    {func(w *rawClient) { w.headers(1, true, "Name", "x") }, "reset:PROTOCOL_ERROR"},
		"a connection field": {func(w *rawClient) { w.headers(1, true, "connection", "close") }, "reset:PROTOCOL_ERROR"},
		"headers too large": {func(w *rawClient) {
			b := w.fields("large", strings.Repeat("x", maxHeaderBytes))
			w.must(w.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: b[:initialMaxFrameBytes]}))
			for b = b[initialMaxFrameBytes:]; len(b) > 0; {
				n := min(len(b), initialMaxFrameBytes)
				if w.WriteContinuation(1, n == len(b), b[:n]) != nil {
					return // the server may already have closed the connection
				}
				b = b[n:]
			}
		}, "reset:FRAME_SIZE_ERROR"},
		"an even stream":        {func(w *rawClient) { w.headers(2, true) }, "away:PROTOCOL_ERROR"},
		"data without a stream": {func(w *rawClient) { w.must(w.WriteData(1, true, emptyMessage)) }, "away:PROTOCOL_ERROR"},
		"a frame too large": {func(w *rawClient) {
			w.headers(1, false)
			w.must(w.WriteData(1, true, make([]byte, initialMaxFrameBytes+1)))
		}, "away:FRAME_SIZE_ERROR"},
		"fields that are none": {func(w *rawClient) {
			w.must(w.WriteRawFrame(http2.FrameHeaders, http2.FlagHeadersEndHeaders, 1,
				[]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff}))
		}, "away:COMPRESSION_ERROR"},
		"a window too large": {func(w *rawClient) { w.must(w.WriteWindowUpdate(0, maxWindowBytes)) }, "away:FLOW_CONTROL_ERROR"},
		"a stream's, too": {func(w *rawClient) {
			w.headers(1, false)
			w.must(w.WriteWindowUpdate(1, maxWindowBytes))
		}, "reset:FLOW_CONTROL_ERROR"},
		"a continuation of none": {func(w *rawClient) { w.must(w.WriteContinuation(1, true, nil)) }, "away:PROTOCOL_ERROR"},
		"data after the end": {func(w *rawClient) {
			w.headers(1, false, ":path", "/etcdserverpb.KV/Compact") // the Compact handler blocks until the client cancels
			w.must(w.WriteData(1, true, emptyMessage))
			w.must(w.WriteData(1, true, emptyMessage))
		}, "reset:STREAM_CLOSED"},
	} {
		t.Run(name, func(t *testing.T) {
			w := dialRaw(t, r.addr)
			c.do(w)
			if got := w.readReply(); got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

// The server never sends more than the client's window allows.
func TestClientWindowIsKept(t *testing.T) {
	r := start(t, "transport")
	w := dialRaw(t, r.addr, http2.Setting{ID: http2.SettingInitialWindowSize, Val: 10},
		http2.Setting{ID: http2.SettingHeaderTableSize, Val: 0})
	request := append([]byte{0, 0, 0, 0, 23, 0x0a, 21}, "twenty-one bytes long"...) // a PutRequest with this key
	binary.BigEndian.PutUint32(request[1:], uint32(len(request)-messagePrefixBytes))
	w.headers(1, false)
	w.must(w.WriteData(1, true, request))
	got := 0
	for got < 10 {
		f, err := w.ReadFrame()
		w.must(err)
		if d, ok := f.(*http2.DataFrame); ok {
			got += int(d.Length)
		}
	}
	if got != 10 {
		t.Errorf("%d bytes for a window of 10", got)
	}
	w.must(w.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 13}))
	w.must(w.WriteWindowUpdate(1, 100))
	if heard := w.readReply(); heard != "data:3 data:17 grpc-status=0" && heard != "data:20 grpc-status=0" {
		t.Errorf("then: %s", heard)
	}
}

// A client cannot send more than the stream's window while the handler does not read.
func TestUnreadRequestsStopTheClient(t *testing.T) {
	r := start(t, "transport")
	w := dialRaw(t, r.addr)
	w.headers(1, false, ":path", "/etcdserverpb.Watch/Watch")
	create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: make([]byte, 15<<10)}}
	request, err := proto.Marshal(&pb.WatchRequest{RequestUnion: create})
	w.must(err)
	message := append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(request))), request...)
	sent := 0
	for range 60 { // 900 kB; the handler stops reading because its responses wait for the client's window
		if w.WriteData(1, false, message) != nil {
			break
		}
		sent++
	}
	if heard := w.readReply(); !strings.Contains(heard, "reset:FLOW_CONTROL_ERROR") {
		t.Errorf("after %d messages: %s", sent, heard)
	}
}

// FuzzConnection sends arbitrary bytes to a server. The server must keep reading or hang up.
func FuzzConnection(f *testing.F) {
	frames := func(write func(*http2.Framer)) []byte {
		var b bytes.Buffer
		write(http2.NewFramer(&b, nil))
		return b.Bytes()
	}
	f.Add(frames(func(fr *http2.Framer) {
		_ = fr.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 3})
		var block bytes.Buffer
		e := hpack.NewEncoder(&block)
		for _, field := range [][2]string{
			{":method", "POST"}, {":scheme", "http"}, {":path", "/etcdserverpb.Watch/Watch"}, {":authority", "a"},
			{"content-type", "application/grpc"},
		} {
			_ = e.WriteField(hpack.HeaderField{Name: field[0], Value: field[1]})
		}
		_ = fr.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: block.Bytes(), EndHeaders: true})
		_ = fr.WriteData(1, false, emptyMessage)
		_ = fr.WriteWindowUpdate(1, 5)
		_ = fr.WriteData(1, true, emptyMessage)
		_ = fr.WritePing(false, [8]byte{})
		_ = fr.WriteRSTStream(1, http2.ErrCodeCancel)
	}))
	f.Fuzz(func(t *testing.T, input []byte) {
		s := kinds["transport"]().(*Server)
		registerEcho(s, newEcho())
		client, served := net.Pipe()
		s.connWaitGroup.Go(func() { s.serveConn(served) })
		heard := make(chan struct{})
		go func() {
			defer close(heard)
			_, _ = io.Copy(io.Discard, client)
		}()
		_ = client.SetWriteDeadline(time.Now().Add(waitLimit))
		_, err := client.Write(append([]byte(http2.ClientPreface), input...))
		if ne, ok := err.(net.Error); ok && ne.Timeout() {
			t.Error("the server neither reads nor hangs up")
		}
		_ = client.Close()
		<-heard
		s.Stop()
	})
}
