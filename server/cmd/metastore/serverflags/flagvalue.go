package serverflags

import (
	"math"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
)

// integer is a flag for a whole number. It also takes 8.589934592e+09, as Helm writes large ones.
type integer struct{ pflag.Value }

// Set implements pflag.Value.
func (i integer) Set(s string) error { return i.Value.Set(withoutExponent(s)) }

// withoutExponent writes a whole number without an exponent or a fraction. It returns anything else
// as it is.
func withoutExponent(s string) string {
	const exact = 1 << 53 // from here on, a float64 may be another number
	n, err := strconv.ParseFloat(s, 64)
	if err != nil || !strings.ContainsAny(s, ".eE") || n != math.Trunc(n) || math.Abs(n) > exact {
		return s
	}
	return strconv.FormatFloat(n, 'f', 0, 64)
}

// takeExponents lets all flags for whole numbers be an integer.
func takeExponents(fs *pflag.FlagSet) {
	fs.VisitAll(func(fl *pflag.Flag) {
		switch fl.Value.Type() {
		case "int", "int64", "uint", "uint32", "uint64":
			fl.Value = integer{fl.Value}
		}
	})
}

// choice is a flag whose value is one of a few words. It also takes them as a
// MetaStoreCluster or a MetaStoreBackup spells them: RocksDB, Periodic, RestoreTest.
type choice struct {
	value *string
	words []string
}

// Enum returns a flag value that stores one of the allowed words in value. See choice for the accepted spellings.
func Enum(value *string, allowed ...string) pflag.Value { return choice{value, allowed} }

func (c choice) String() string {
	if c.value == nil { // pflag also calls this for a zero value
		return ""
	}
	return *c.value
}

// Type makes config files treat the flag as any text.
func (c choice) Type() string { return "string" }

// Set keeps an unknown word unchanged. Validate then refuses it and lists the allowed words.
func (c choice) Set(s string) error {
	*c.value = s
	for _, word := range c.words {
		if strings.EqualFold(strings.ReplaceAll(word, "-", ""), s) {
			*c.value = word
		}
	}
	return nil
}

// gates is the value of --feature-gates. Each use of the flag adds to those before, as
// with etcd.
type gates struct{ list *string }

func (g gates) String() string {
	if g.list == nil {
		return ""
	}
	return *g.list
}

// Type makes config files treat the flag as any text.
func (g gates) Type() string { return "string" }

// Set keeps unknown gates, which are refused later.
func (g gates) Set(s string) error {
	*g.list = strings.Trim(*g.list+","+s, ",")
	return nil
}
