// Package admission decides whether a member that starts with an empty data directory may
// participate in Raft, that is, vote, campaign and acknowledge entries.
//
// Such a member either has never run or has lost its data. In the second case it has forgotten its
// votes and the entries that it acknowledged, and together with a lagging member it could form a
// quorum that lacks committed entries. So it first asks the other members what they know about it.
//
// Only responses count; a member that does not respond proves nothing. Each response must be given
// while the new member is waiting. It then stays true, because the new member does nothing until
// it is admitted.
package admission
