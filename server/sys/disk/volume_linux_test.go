package disk

import (
	"os/exec"
	"strconv"
	"strings"
	"testing"
)

// The volume size matches the output of df.
func TestVolumeMatchesDf(t *testing.T) {
	dir := t.TempDir()
	out, err := exec.Command("df", "--block-size=1", "--output=used,avail", dir).Output()
	if err != nil {
		t.Skip(err)
	}
	fields := strings.Fields(string(out))
	var sum int64
	for _, f := range fields[len(fields)-2:] {
		n, err := strconv.ParseInt(f, 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		sum += n
	}
	v, err := VolumeOf(dir)
	if err != nil || v.SizeBytes != sum || v.FreeBytes <= 0 || v.FreeBytes >= v.SizeBytes {
		t.Errorf("got %+v, want a size of %d: %v", v, sum, err)
	}
	if _, err := VolumeOf(dir + "/missing"); err == nil {
		t.Error("a folder that is not there has a volume")
	}
}
