package cliflag

import "testing"

func TestSizeUnits(t *testing.T) {
	const refused = ""
	for flag, cases := range map[string]map[string]string{
		"a-bytes": {
			"1Gi": "1073741824", "8GB": "8000000000", "1.5 MiB": "1572864", "2k": "2000", "7B": "7",
			"0": "0", "-1": "-1", "0x1B": "27",
			"1,5G": refused, "-1Gi": refused, "Gi": refused, "8 gigs": refused, "9000Pi": refused, "99999Pi": refused,
		},
		"a-megabytes": {"100": "100", "1Gi": "1024", "1k": "1", "0Gi": "0"},
		"range-size":  {"1k": refused},
	} {
		for text, want := range cases {
			fs := newUnsortedFlagSet()
			fs.Int64(flag, 0, "")
			AcceptSizeUnits(fs)
			got := refused
			if fs.Set(flag, text) == nil {
				got = fs.Lookup(flag).Value.String()
			}
			if got != want {
				t.Errorf("--%s=%s is %q, want %q", flag, text, got, want)
			}
		}
	}
}
