package grpcserver

import (
	"testing"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// After the HPACK table changes, the same bytes mean other fields, so cached headers must not be used.
func TestHeaderBlockCacheInvalidation(t *testing.T) {
	w := dialRaw(t, start(t, "transport").addr)
	id, numbers := uint32(1), ""
	for i, c := range []struct{ method, want string }{
		{"Put", ":status=200 data:7 grpc-status=0"}, {"Range", ":status=200 grpc-status=11"}, {"Put", ":status=200 data:7 grpc-status=0"},
	} {
		w.encoder = hpack.NewEncoder(&w.block) // a new encoder has an empty HPACK table, so it adds all fields to the server's table again
		for again := range 3 {
			block := string(w.fields(":path", "/etcdserverpb.KV/"+c.method))
			if hasOnlyIndexedFields([]byte(block)) != (again > 0) {
				t.Fatalf("%s, %d: the fields came as %x", c.method, again, block)
			}
			w.must(w.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: []byte(block), EndHeaders: true}))
			w.must(w.WriteData(id, true, emptyMessage))
			if got := w.readReply(); got != c.want {
				t.Errorf("%s, %d: got %s, want %s", c.method, again, got, c.want)
			}
			if id += 2; again == 0 {
				continue
			}
			if i > 0 && block != numbers {
				t.Errorf("%s: the numbers %x are new", c.method, block)
			}
			numbers = block
		}
	}
}

func TestAllIndexed(t *testing.T) {
	for block, want := range map[string]bool{
		"": true, "\x82\xbe": true, "\xff\x80\x01\x82": true,
		"\x82\x40": false, "\x82\x00\x01a": false, "\x20": false, "\xff\x80\x01\x10": false,
	} {
		if got := hasOnlyIndexedFields([]byte(block)); got != want {
			t.Errorf("%x: got %v", block, got)
		}
	}
}
