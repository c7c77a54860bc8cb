package metastorepb

// MaxClientCABytes limits KeyspaceSettings.ClientCa, which every member keeps in memory. A keyspace
// that stored a larger bundle before the limit existed is exempt until its bundle fits.
const MaxClientCABytes = 64 << 10
