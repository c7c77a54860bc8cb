package cliflag

import (
	"errors"
	"regexp"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/spf13/pflag"
)

// SizeSyntax describes the values of a size flag, for error messages.
const SizeSyntax = "an integer, or a size such as 512Mi or 8GB"

var (
	sizeFlagPattern = regexp.MustCompile(`bytes|^(key|value|initial-memory-map)-size$`)
	// sizePattern is stricter than humanize.ParseBytes, which would read 1,5G as 15G.
	sizePattern = regexp.MustCompile(`(?i)^\d+(\.\d+)? ?(b|[kmgtp]i?b?)$`)
)

// AcceptSizeUnits makes the size flags in fs, which it recognizes by name, accept values such as 1Gi and 8GB.
func AcceptSizeUnits(fs *pflag.FlagSet) {
	fs.VisitAll(func(f *pflag.Flag) {
		if IsSize(f) || !sizeFlagPattern.MatchString(f.Name) {
			return
		}
		size := sizeValue{Value: f.Value, unitBytes: 1}
		if strings.HasSuffix(f.Name, "megabytes") {
			size.unitBytes = humanize.MiByte
		}
		f.Value = size
	})
}

// IsSize reports whether f accepts units.
func IsSize(f *pflag.Flag) bool {
	_, ok := f.Value.(sizeValue)
	return ok
}

// HasUnit reports whether text is a size with a unit.
func HasUnit(text string) bool { return sizePattern.MatchString(text) }

// sizeValue wraps an integer flag. It keeps the integer's type, which pflag's getters check.
type sizeValue struct {
	pflag.Value
	// unitBytes is what the integer counts.
	unitBytes uint64
}

// Set implements pflag.Value. It rounds a positive size up to one unit, because 0 often has a meaning of its own.
func (v sizeValue) Set(text string) error {
	if HasUnit(text) {
		bytes, err := humanize.ParseBytes(text)
		if err != nil {
			return err
		}
		text = strconv.FormatUint(max(bytes/v.unitBytes, min(bytes, 1)), 10)
	}
	err := v.Value.Set(text)
	if errors.Is(err, strconv.ErrSyntax) {
		return errors.New("expected " + SizeSyntax)
	}
	return err
}

// withHelpType returns f as the help text shows it.
func withHelpType(f *pflag.Flag) *pflag.Flag {
	shown := *f
	if IsSize(f) {
		shown.Value = sizeHelpValue{f.Value}
	}
	return &shown
}

type sizeHelpValue struct{ pflag.Value }

func (sizeHelpValue) Type() string { return "size" }
