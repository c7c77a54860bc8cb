package state

import (
	"bytes"
	"encoding/binary"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// KeyspaceSettings holds the limits and options that administrators set for a keyspace. Each member enforces
// them locally. A limit of 0 selects the member's default, and a negative limit means unlimited.
type KeyspaceSettings struct {
	// QuotaBytes limits the total size of the keyspace's rows.
	QuotaBytes int64
	// RequestsPerSecond and MaxWatchers are per-member limits.
	RequestsPerSecond, MaxWatchers int64
	// HistoryRetentionSeconds is how long overwritten and deleted values are retained. It requires
	// FeatureLevelHostedControlPlanes.
	HistoryRetentionSeconds int64
	// QuotaProtection overrides --quota-protection for the keyspace's own quota: it is on if positive, and off if
	// negative. It requires FeatureLevelExtendedSettings.
	QuotaProtection int64
	// ClientCA is the PEM CA bundle that verifies the keyspace's client certificates. If it is empty, the
	// members' own client CAs are used.
	ClientCA []byte
}

// Equal reports whether s and o are the same settings.
func (s KeyspaceSettings) Equal(o KeyspaceSettings) bool {
	return bytes.Equal(appendSettings(nil, s), appendSettings(nil, o)) &&
		s.HistoryRetentionSeconds == o.HistoryRetentionSeconds && s.QuotaProtection == o.QuotaProtection
}

// appendSettings appends the encoding of all settings except HistoryRetentionSeconds and QuotaProtection, which
// older formats lack.
func appendSettings(b []byte, s KeyspaceSettings) []byte {
	for _, n := range []int64{s.QuotaBytes, s.RequestsPerSecond, s.MaxWatchers} {
		b = binary.BigEndian.AppendUint64(b, uint64(n))
	}
	return appendBytes(b, s.ClientCA)
}

func (d *decoder) readKeyspaceSettings() (s KeyspaceSettings) {
	for _, n := range []*int64{&s.QuotaBytes, &s.RequestsPerSecond, &s.MaxWatchers} {
		*n = int64(d.readUint64())
	}
	s.ClientCA = slices.Clone(d.readBytes())
	return s
}

// SettingsChange is a partial update of KeyspaceSettings. Nil fields are left unchanged.
type SettingsChange struct {
	QuotaBytes, RequestsPerSecond, MaxWatchers *int64
	ClientCA                                   []byte
	HistoryRetentionSeconds, QuotaProtection   *int64
}

// ApplyTo returns s with the change applied.
func (c SettingsChange) ApplyTo(s KeyspaceSettings) KeyspaceSettings {
	for _, n := range []struct {
		from *int64
		to   *int64
	}{
		{c.QuotaBytes, &s.QuotaBytes}, {c.RequestsPerSecond, &s.RequestsPerSecond}, {c.MaxWatchers, &s.MaxWatchers},
		{c.HistoryRetentionSeconds, &s.HistoryRetentionSeconds}, {c.QuotaProtection, &s.QuotaProtection},
	} {
		if n.from != nil {
			*n.to = *n.from
		}
	}
	if c.ClientCA != nil {
		s.ClientCA = c.ClientCA
	}
	return s
}

// These flags mark the presence of the later fields of SettingsChange.
const (
	settingsFlagHasClientCA        = 8
	settingsFlagHasHistory         = 16
	settingsFlagHasQuotaProtection = 32
)

// NewChangeSettingsCommand returns the command that updates some settings of a keyspace. Because the update is partial,
// concurrent changes through different members do not overwrite each other. The body is
//
//	name | flags (1 B) | quota (8 B) | requests (8 B) | watchers (8 B) | client CA | history (8 B) |
//	quota protection (8 B)
//
// A setting is present if its flag is set: bit 0 for the quota, and so on. The history setting requires
// FeatureLevelHostedControlPlanes, and quota protection FeatureLevelExtendedSettings.
func NewChangeSettingsCommand(name string, c SettingsChange) Command {
	b := append(appendString(nil, name), 0)
	flags := len(b) - 1
	for i, n := range []*int64{c.QuotaBytes, c.RequestsPerSecond, c.MaxWatchers} {
		if n != nil {
			b[flags] |= 1 << i
			b = binary.BigEndian.AppendUint64(b, uint64(*n))
		}
	}
	if c.ClientCA != nil {
		b[flags] |= settingsFlagHasClientCA
		b = appendBytes(b, c.ClientCA)
	}
	if c.HistoryRetentionSeconds != nil {
		b[flags] |= settingsFlagHasHistory
		b = binary.BigEndian.AppendUint64(b, uint64(*c.HistoryRetentionSeconds))
	}
	if c.QuotaProtection != nil {
		b[flags] |= settingsFlagHasQuotaProtection
		b = binary.BigEndian.AppendUint64(b, uint64(*c.QuotaProtection))
	}
	return Command{Kind: KindKeyspaceChangeSettings, Body: b}
}

func (d *decoder) readSettingsChange() (c SettingsChange) {
	flags := d.readByte()
	if flags >= 2*settingsFlagHasQuotaProtection {
		d.setError("unknown settings flags %#x", flags)
	}
	for i, n := range []**int64{&c.QuotaBytes, &c.RequestsPerSecond, &c.MaxWatchers} {
		if flags&(1<<i) != 0 {
			value := int64(d.readUint64())
			*n = &value
		}
	}
	if flags&settingsFlagHasClientCA != 0 {
		c.ClientCA = append([]byte{}, d.readBytes()...)
	}
	if flags&settingsFlagHasHistory != 0 {
		seconds := int64(d.readUint64())
		c.HistoryRetentionSeconds = &seconds
	}
	if flags&settingsFlagHasQuotaProtection != 0 {
		protection := int64(d.readUint64())
		c.QuotaProtection = &protection
	}
	return c
}

func (a *applier) applySettingsChange(d *decoder) error {
	name := string(d.readBytes())
	c := d.readSettingsChange()
	if err := d.checkCommandFullyRead(); err != nil {
		return err
	}
	k := a.findKeyspaceByName(name)
	if k == nil {
		return ErrKeyspaceNotFound
	}
	a.stageKeyspaceSettings(k, c.ApplyTo(k.Info().Settings))
	return nil
}

// NewSetSettingsCommand returns the command that replaces all settings of a keyspace.
// NewChangeSettingsCommand supersedes it from FeatureLevelPartialSettings on.
func NewSetSettingsCommand(name string, s KeyspaceSettings) Command {
	return Command{Kind: KindKeyspaceSetSettings, Body: appendSettings(appendString(nil, name), s)}
}

func (a *applier) applySettingsReplacement(body []byte) (proto.Message, error) {
	d := decoder{remaining: body}
	name := string(d.readBytes())
	s := d.readKeyspaceSettings()
	if err := d.checkCommandFullyRead(); err != nil {
		return nil, err
	}
	k := a.findKeyspaceByName(name)
	if k == nil {
		return nil, ErrKeyspaceNotFound
	}
	replaced := appendSettings(nil, k.Info().Settings)
	a.stageKeyspaceSettings(k, s)
	return wrapperspb.Bytes(replaced), nil
}

// PrevSettingsFromResponse returns the previous settings from the response to NewSetSettingsCommand.
func PrevSettingsFromResponse(r proto.Message) KeyspaceSettings {
	b, _ := r.(*wrapperspb.BytesValue)
	d := decoder{remaining: b.GetValue()}
	return d.readKeyspaceSettings()
}

func (a *applier) stageKeyspaceSettings(k *Keyspace, s KeyspaceSettings) {
	i := *k.Info()
	i.Settings = s
	putKeyspaceInfo(a.engineBatch, a.keyPrefix, &i)
	k.catalogEntry.Store(&i)
	// Increment the catalog's change counter, because the new settings may require closing client
	// connections.
	a.machine.catalog.changeCount.Add(1)
}
