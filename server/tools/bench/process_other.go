//go:build !linux

package bench

import "errors"

func readProcessUsage(int) (processUsage, error) {
	return processUsage{}, errors.New("--server-pid is supported only on Linux")
}
