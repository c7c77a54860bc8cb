package keyspace

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"metastore.io/metastore/operator/member"
	"metastore.io/metastore/operator/pki"
)

func TestOversizedBundleDoesNotStopRotation(t *testing.T) {
	var added [][]byte
	for size := 0; size <= maxCABundleBytes; size += len(added[len(added)-1]) {
		nameBytes := 1 // a few large certificates keep the test fast, and small ones fill the bundle
		if size < maxCABundleBytes-16<<10 {
			nameBytes = 5000
		}
		added = append(added, newCA(t, strings.Repeat("x", nameBytes)).Cert)
	}
	all := slices.Concat(added...)
	for name, c := range map[string]struct {
		present  []byte // the CAs added by the tenant that the members already trust
		tooLarge bool
	}{
		"added at once":           {nil, true},
		"added to a full bundle":  {pki.TruncateBundle(all, maxCABundleBytes-700), true},
		"stored before the limit": {all, false},
	} {
		o := &fixture{t: t, members: newCA(t, "members").Cert}
		first := o.reconcile(start)
		o.secret[secretKeyTrustedCAs], o.trusted = slices.Concat(first.TrustedCAs, all), slices.Concat(first.TrustedCAs, c.present)
		a := first
		for at := time.Duration(0); at < lifetimes.CA; at += 100 * time.Hour {
			previous := a.ClientCert
			a = o.reconcile(start.Add(at))
			if !o.accepts(a.ClientCert, start.Add(at)) || !pki.IsSignedBy(previous.Cert, o.trusted) {
				t.Fatalf("%s: the client is locked out after %s", name, at)
			}
			if _, tooLarge := a.ClientCABundle(o.trusted); tooLarge != c.tooLarge || tooLarge && len(o.trusted) > maxCABundleBytes {
				t.Fatalf("%s: after %s the members trust %d bytes; too large: %t", name, at, len(o.trusted), tooLarge)
			}
		}
		if bytes.Equal(a.SigningCA.Cert, first.SigningCA.Cert) {
			t.Errorf("%s: the CA was not rotated", name)
		}
		if got := bytes.Contains(o.trusted, added[0]); got != (c.present != nil) {
			t.Errorf("%s: the first added CA is trusted: %t", name, got)
		}
	}
	if d := Next(State{ObservedKeyspace: &member.Keyspace{}, CABundleTooLarge: true}); !d.KeyspaceReady ||
		!strings.HasSuffix(d.Message, "the bundle exceeds 64Ki") {
		t.Errorf("got %+v", d)
	}
}

func TestOversizedNextCAIsDropped(t *testing.T) {
	o := &fixture{t: t, members: newCA(t, "members").Cert}
	first, huge := o.reconcile(start), newCA(t, strings.Repeat("x", maxCACertBytes))
	o.secret[secretKeyNextCACert], o.secret[secretKeyNextCAPrivateKey] = huge.Cert, huge.Key
	if o.reconcile(start); !bytes.Equal(o.trusted, first.TrustedCAs) {
		t.Errorf("the members trust %d bytes", len(o.trusted))
	}
}
