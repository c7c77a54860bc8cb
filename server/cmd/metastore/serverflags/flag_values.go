package serverflags

import (
	"math"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
)

// scientificNotationIntValue wraps an integer flag so that it also accepts scientific notation such as 8.589934592e+09,
// which Helm uses for large numbers.
type scientificNotationIntValue struct{ pflag.Value }

// Set implements pflag.Value.
func (i scientificNotationIntValue) Set(s string) error {
	return i.Value.Set(expandScientificNotation(s))
}

// expandScientificNotation rewrites an integer given in floating-point notation as plain digits. It returns any other
// input unchanged.
func expandScientificNotation(s string) string {
	const maxExactInteger = 1 << 53 // above this value, float64 cannot represent every integer
	n, err := strconv.ParseFloat(s, 64)
	if err != nil || !strings.ContainsAny(s, ".eE") || n != math.Trunc(n) || math.Abs(n) > maxExactInteger {
		return s
	}
	return strconv.FormatFloat(n, 'f', 0, 64)
}

// acceptScientificNotation makes all integer flags in fs accept values such as 8.589934592e+09.
func acceptScientificNotation(fs *pflag.FlagSet) {
	fs.VisitAll(func(fl *pflag.Flag) {
		switch fl.Value.Type() {
		case "int", "int64", "uint", "uint32", "uint64":
			fl.Value = scientificNotationIntValue{fl.Value}
		}
	})
}

// enumValue is a flag value from a fixed set of words. It also accepts the spellings that the
// MetaStoreCluster and MetaStoreBackup resources use, such as RocksDB, Periodic and RestoreTest.
type enumValue struct {
	value         *string
	allowedValues []string
}

// NewEnumValue returns a flag value that stores one of the allowed words in value. See enumValue for the
// accepted spellings.
func NewEnumValue(value *string, allowed ...string) pflag.Value { return enumValue{value, allowed} }

func (c enumValue) String() string {
	if c.value == nil { // pflag also calls String on a zero value
		return ""
	}
	return *c.value
}

// Type implements pflag.Value. Config files treat the flag as a string.
func (c enumValue) Type() string { return "string" }

// Set implements pflag.Value. It stores an unknown word unchanged, so that validation can reject it with the
// list of allowed words.
func (c enumValue) Set(s string) error {
	*c.value = s
	for _, word := range c.allowedValues {
		if strings.EqualFold(strings.ReplaceAll(word, "-", ""), s) {
			*c.value = word
		}
	}
	return nil
}

// featureGatesValue is the value of --feature-gates. As in etcd, repeated flags accumulate.
type featureGatesValue struct{ commaSeparatedGates *string }

func (g featureGatesValue) String() string {
	if g.commaSeparatedGates == nil {
		return ""
	}
	return *g.commaSeparatedGates
}

// Type implements pflag.Value. Config files treat the flag as a string.
func (g featureGatesValue) Type() string { return "string" }

// Set implements pflag.Value. It accepts any text; parseLists rejects unknown feature gates later.
func (g featureGatesValue) Set(s string) error {
	*g.commaSeparatedGates = strings.Trim(*g.commaSeparatedGates+","+s, ",")
	return nil
}
