//go:build !linux

package bench

import "errors"

func readProcess(int) (process, error) {
	return process{}, errors.New("--server-pid is supported only on Linux")
}
