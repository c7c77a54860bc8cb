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

// MissingItemsFileName is the file in the bundle that lists the items that could not be collected, with the errors.
const MissingItemsFileName = "missing.txt"

// Bundle writes a support bundle as a zip file.
type Bundle struct {
	zipWriter    *zip.Writer
	missingItems []string
	// writeErr is the first write error.
	writeErr error
}

// New creates a Bundle that writes to w.
func New(w io.Writer) *Bundle { return &Bundle{zipWriter: zip.NewWriter(w)} }

// AddFile removes the stored etcd keys from content and adds it as a file. If readErr is not nil, AddFile
// records the error in the file MissingItemsFileName instead.
func (b *Bundle) AddFile(name string, content []byte, readErr error) {
	if readErr != nil {
		b.missingItems = append(b.missingItems, fmt.Sprintf("%s: %v\n", name, readErr))
		return
	}
	b.writeFile(name, scrubStoreKeysByLine(string(content)))
}

func (b *Bundle) writeFile(name, content string) {
	if b.writeErr != nil {
		return
	}
	w, err := b.zipWriter.CreateHeader(&zip.FileHeader{Name: name, Method: zip.Deflate, Modified: time.Now()})
	if err == nil {
		_, err = io.WriteString(w, content)
	}
	b.writeErr = err
}

// MissingItemCount returns the number of items that could not be collected.
func (b *Bundle) MissingItemCount() int { return len(b.missingItems) }

// Close finishes the zip file and returns the first write error.
func (b *Bundle) Close() error {
	if len(b.missingItems) > 0 {
		b.AddFile(MissingItemsFileName, []byte(strings.Join(b.missingItems, "")), nil)
	}
	if b.writeErr != nil {
		return b.writeErr
	}
	return b.zipWriter.Close()
}
