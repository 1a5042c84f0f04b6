package wire

import "time"

// An incarnation is 1 in a cluster that was never restored from a backup. After a restore it is the Unix time of the
// restore in seconds, times incarnationsPerSecond, plus a random number below that.
const incarnationsPerSecond = 1_000_000_000

// RestoredAt returns when a cluster with this incarnation was restored, or the zero time if it never was.
func RestoredAt(incarnation uint64) time.Time {
	if incarnation < incarnationsPerSecond {
		return time.Time{}
	}
	return time.Unix(int64(incarnation/incarnationsPerSecond), 0).UTC()
}

// SeqBase returns the number that all sequence numbers of an incarnation are above, and those of earlier ones below.
func SeqBase(incarnation uint64) uint64 { return incarnation - incarnation%incarnationsPerSecond }
