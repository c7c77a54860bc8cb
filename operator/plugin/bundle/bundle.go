// Package bundle creates support bundles: zip files with the objects, events, logs and metrics of a cluster.
//
// Bundles are shared with third parties, so they never include Secrets, and everything else is filtered:
// scrub.go removes the store's keys from text, and redact.go removes the object fields in which other tools
// may have put credentials. Members never log values.
package bundle

import (
	"archive/zip"
	"fmt"
	"io"
	"strings"
	"time"
)

// MissingFile is the file in the bundle that lists the items that could not be collected, with the errors.
const MissingFile = "missing.txt"

// Bundle writes a support bundle as a zip file.
type Bundle struct {
	zip     *zip.Writer
	missing []string
	// writeErr is the first write error.
	writeErr error
}

// New creates a Bundle that writes to w.
func New(w io.Writer) *Bundle { return &Bundle{zip: zip.NewWriter(w)} }

// AddFile removes the stored etcd keys from content and adds it as a file. If readErr is not nil, AddFile
// records the error in the file MissingItemsFileName instead.
func (b *Bundle) Add(name string, content []byte, readErr error) {
	if readErr != nil {
		b.missing = append(b.missing, fmt.Sprintf("%s: %v\n", name, readErr))
		return
	}
	b.write(name, scrubLines(string(content)))
}

func (b *Bundle) write(name, content string) {
	if b.writeErr != nil {
		return
	}
	w, err := b.zip.CreateHeader(&zip.FileHeader{Name: name, Method: zip.Deflate, Modified: time.Now()})
	if err == nil {
		_, err = io.WriteString(w, content)
	}
	b.writeErr = err
}

// MissingCount returns the number of items that could not be collected.
func (b *Bundle) MissingCount() int { return len(b.missing) }

// Close finishes the zip file and returns the first write error.
func (b *Bundle) Close() error {
	if len(b.missing) > 0 {
		b.Add(MissingFile, []byte(strings.Join(b.missing, "")), nil)
	}
	if b.writeErr != nil {
		return b.writeErr
	}
	return b.zip.Close()
}
