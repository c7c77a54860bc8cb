package state

import (
	"bytes"
	"encoding/binary"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// KeyspaceSettings holds the limits and options that administrators set for a keyspace. Each member enforces
// them locally, so 0 can mean a default that depends on the member. A negative limit means unlimited.
type KeyspaceSettings struct {
	// QuotaBytes limits the total size of the keyspace's rows.
	QuotaBytes int64
	// RequestsPerSecond and MaxWatchers are per-member limits.
	RequestsPerSecond, Watchers int64
	// HistorySeconds is how long overwritten and deleted values are retained. It requires HostingLevel.
	HistorySeconds int64
	// ClientCA is the PEM CA bundle that verifies the keyspace's client certificates. If it is empty, the
	// members' own client CAs are used.
	ClientCA []byte
}

// Equal reports whether s and o are the same settings.
func (s KeyspaceSettings) Equal(o KeyspaceSettings) bool {
	return bytes.Equal(appendSettings(nil, s), appendSettings(nil, o)) && s.HistorySeconds == o.HistorySeconds
}

// appendSettings appends all settings except HistorySeconds, which older formats lack.
func appendSettings(b []byte, s KeyspaceSettings) []byte {
	for _, n := range []int64{s.QuotaBytes, s.RequestsPerSecond, s.Watchers} {
		b = binary.BigEndian.AppendUint64(b, uint64(n))
	}
	return appendBytes(b, s.ClientCA)
}

func (d *decoder) settings() (s KeyspaceSettings) {
	for _, n := range []*int64{&s.QuotaBytes, &s.RequestsPerSecond, &s.Watchers} {
		*n = int64(d.uint64())
	}
	s.ClientCA = slices.Clone(d.bytes())
	return s
}

// SettingsChange is a partial update of KeyspaceSettings. Nil fields are left unchanged.
type SettingsChange struct {
	QuotaBytes, RequestsPerSecond, Watchers *int64
	ClientCA                                []byte
	HistorySeconds                          *int64
}

// ApplyTo returns s with the change applied.
func (c SettingsChange) ApplyTo(s KeyspaceSettings) KeyspaceSettings {
	for _, n := range []struct {
		from *int64
		to   *int64
	}{{c.QuotaBytes, &s.QuotaBytes}, {c.RequestsPerSecond, &s.RequestsPerSecond}, {c.Watchers, &s.Watchers}, {c.HistorySeconds, &s.HistorySeconds}} {
		if n.from != nil {
			*n.to = *n.from
		}
	}
	if c.ClientCA != nil {
		s.ClientCA = c.ClientCA
	}
	return s
}

// These flags mark the presence of SettingsChange.ClientCA and SettingsChange.HistoryRetentionSeconds.
const (
	flagChangeClientCA = 8
	flagChangeHistory  = 16
)

// ChangeKeyspace returns the command that updates some settings of a keyspace. Because the update is partial,
// concurrent changes through different members do not overwrite each other. The body is
//
//	name | flags (1 B) | quota (8 B) | requests (8 B) | watchers (8 B) | client CA | history (8 B)
//
// A setting is present if its flag is set: bit 0 for the quota, and so on. The history setting requires
// HostingLevel.
func ChangeKeyspace(name string, c SettingsChange) Command {
	b := append(appendString(nil, name), 0)
	flags := len(b) - 1
	for i, n := range []*int64{c.QuotaBytes, c.RequestsPerSecond, c.Watchers} {
		if n != nil {
			b[flags] |= 1 << i
			b = binary.BigEndian.AppendUint64(b, uint64(*n))
		}
	}
	if c.ClientCA != nil {
		b[flags] |= flagChangeClientCA
		b = appendBytes(b, c.ClientCA)
	}
	if c.HistorySeconds != nil {
		b[flags] |= flagChangeHistory
		b = binary.BigEndian.AppendUint64(b, uint64(*c.HistorySeconds))
	}
	return Command{Kind: KindKeyspaceChange, Body: b}
}

func (d *decoder) settingsChange() (c SettingsChange) {
	flags := d.byte()
	if flags >= 2*flagChangeHistory {
		d.fail("unknown settings flags %#x", flags)
	}
	for i, n := range []**int64{&c.QuotaBytes, &c.RequestsPerSecond, &c.Watchers} {
		if flags&(1<<i) != 0 {
			value := int64(d.uint64())
			*n = &value
		}
	}
	if flags&flagChangeClientCA != 0 {
		c.ClientCA = append([]byte{}, d.bytes()...)
	}
	if flags&flagChangeHistory != 0 {
		seconds := int64(d.uint64())
		c.HistorySeconds = &seconds
	}
	return c
}

func (a *applier) changeKeyspace(d *decoder) error {
	name, c := string(d.bytes()), d.settingsChange()
	if err := d.endCommand(); err != nil {
		return err
	}
	k := a.findByName(name)
	if k == nil {
		return ErrKeyspaceNotFound
	}
	a.putSettings(k, c.ApplyTo(k.Info().Settings))
	return nil
}

// SetKeyspace returns the command that replaces all settings of a keyspace. ChangeKeyspace supersedes it from
// SettingsLevel on.
func SetKeyspace(name string, s KeyspaceSettings) Command {
	return Command{Kind: KindKeyspaceSet, Body: appendSettings(appendString(nil, name), s)}
}

func (a *applier) setKeyspace(d *decoder) (proto.Message, error) {
	name, s := string(d.bytes()), d.settings()
	if err := d.endCommand(); err != nil {
		return nil, err
	}
	k := a.findByName(name)
	if k == nil {
		return nil, ErrKeyspaceNotFound
	}
	replaced := appendSettings(nil, k.Info().Settings)
	a.putSettings(k, s)
	return wrapperspb.Bytes(replaced), nil
}

// ReplacedSettings returns the previous settings from the response to SetKeyspace.
func ReplacedSettings(r proto.Message) KeyspaceSettings {
	b, _ := r.(*wrapperspb.BytesValue)
	d := decoder{b: b.GetValue()}
	return d.settings()
}

func (a *applier) putSettings(k *Keyspace, s KeyspaceSettings) {
	i := *k.Info()
	i.Settings = s
	putKeyspace(a.batch, a.prefix, &i)
	k.info.Store(&i)
	a.m.catalog.changes.Add(1) // client connections may have to be closed
}
