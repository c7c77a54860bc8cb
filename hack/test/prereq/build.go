package prereq

import "runtime/debug"

// BuildFlags returns the go command's flags for the test binary's build tags and race detector. A binary that a test
// builds with them has the same engines, and reuses the packages that go test has compiled.
func BuildFlags() (flags []string) {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return nil
	}
	for _, s := range info.Settings {
		if s.Key == "-tags" || s.Key == "-race" {
			flags = append(flags, s.Key+"="+s.Value)
		}
	}
	return flags
}
