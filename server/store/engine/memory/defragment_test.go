package memory

import (
	"path/filepath"
	"testing"
	"testing/synctest"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/sys/disk"
)

// slowFS creates a file only when the test allows it.
type slowFS struct {
	disk.FS
	may chan struct{}
}

func (f slowFS) Create(name string) (disk.File, error) {
	<-f.may
	return f.FS.Create(name)
}

// While a snapshot file is being written, deleted rows stay in memory. Defragment waits for the flush and
// then frees them.
func TestDefragmentWaitsForFlush(t *testing.T) {
	// synctest.Wait returns once the flush is blocked on creating its file.
	synctest.Test(t, func(t *testing.T) {
		f := slowFS{disk.OS(), make(chan struct{})}
		e, err := Opener{FS: f}.Open(filepath.Join(t.TempDir(), "engine"))
		if err != nil {
			t.Fatal(err)
		}
		defer e.Close()
		b := engine.NewBatch()
		for i := range byte(100) {
			b.Put(engine.RevisionsSpace, []byte{i}, make([]byte, 100<<10))
		}
		if err := e.Apply(b); err != nil {
			t.Fatal(err)
		}
		flushed, defragmented := make(chan error, 1), make(chan error, 1)
		go func() { flushed <- e.Flush() }()
		synctest.Wait()
		b.Reset()
		b.DeleteRange(engine.RevisionsSpace, []byte{0}, []byte{100})
		if err := e.Apply(b); err != nil {
			t.Fatal(err)
		}
		go func() {
			go func() { defragmented <- e.Defragment(0) }()
			close(f.may)
		}()
		for _, done := range []chan error{flushed, defragmented} {
			if err := <-done; err != nil {
				t.Fatal(err)
			}
		}
		if size := e.Size(0); size.TotalBytes > 1<<20 {
			t.Errorf("after all was deleted: %+v", size)
		}
	})
}
