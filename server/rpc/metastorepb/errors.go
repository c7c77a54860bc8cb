package metastorepb

// NoRoomNow is the message of the Unavailable error that a member returns when other snapshots
// occupy the space that a snapshot needs. Nothing has changed, and the client can retry shortly.
// Clients match this text, so it must not change.
const NoRoomNow = "the members have no room for the snapshot now, since others are being restored: try again soon"
