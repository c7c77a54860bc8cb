package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// resource is something of which a member must use a bounded amount.
type resource struct {
	name, unit string
	noise      float64 // growth that is insignificant however low the usage is
	read       func(*member) (float64, error)
}

var (
	residentMemory  = resource{"RSS", "MB", 8, statusMegabytes("VmRSS")}
	anonymousMemory = resource{"anonymous memory", "MB", 8, statusMegabytes("RssAnon")}

	footprint = [...]resource{
		residentMemory,
		anonymousMemory,
		{"data directory", "MB", 8, (*member).dataMegabytes},
		{"files", "", 4, (*member).countFiles},
		{"open descriptors", "", 4, (*member).countDescriptors},
	}
)

func statusMegabytes(field string) func(*member) (float64, error) {
	return func(m *member) (float64, error) {
		kibibytes, err := m.procValue("status", field)
		return kibibytes * 1024 / 1e6, err
	}
}

// procValue returns a numeric field of a file in /proc/PID.
func (m *member) procValue(file, field string) (value float64, err error) {
	path := fmt.Sprintf("/proc/%d/%s", m.cmd.Process.Pid, file)
	text, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut("\n"+string(text), "\n"+field+":")
	if _, err := fmt.Sscan(rest, &value); err != nil {
		return 0, fmt.Errorf("read %s from %s: %w", field, path, err)
	}
	return value, nil
}

func (m *member) writtenBytes() (float64, error) { return m.procValue("io", "write_bytes") }

func (m *member) dataMegabytes() (float64, error) { return float64(diskUsageBytes(m.dir)) / 1e6, nil }

func (m *member) countFiles() (count float64, err error) {
	err = filepath.WalkDir(m.dir, func(_ string, d fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil // the directory was removed during the walk
		}
		if err == nil && !d.IsDir() {
			count++
		}
		return err
	})
	return count, err
}

func (m *member) countDescriptors() (float64, error) {
	entries, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", m.cmd.Process.Pid))
	return float64(len(entries)), err
}

func (c *cluster) meanPerMember(read func(*member) (float64, error)) (float64, error) {
	var sum float64
	for _, m := range c.members {
		value, err := read(m)
		if err != nil {
			return 0, err
		}
		sum += value
	}
	return sum / float64(len(c.members)), nil
}
