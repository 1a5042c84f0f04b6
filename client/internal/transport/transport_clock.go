package transport

import (
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
)

// skewIgnored is how far this machine's clock may differ from the nodes' clock before the client dates messages by the
// nodes' clock. Nodes tolerate more: the margin covers rounding to minutes and the time that a message takes to arrive.
const skewIgnored = 2 * time.Minute

// SkewMost is the largest difference that the client corrects. A larger one must be fixed on the host, because
// receivers check messages by their own clocks.
const SkewMost = 24 * time.Hour

// NoteTime notes how far a node's clock is ahead of this machine's, and warns if they differ too much.
func (t *Transport) NoteTime(unixMillis int64) {
	skew := time.UnixMilli(unixMillis).Sub(t.Rig.Now())
	t.skew.Swap(int64(skew))
	if skew.Abs() > skewIgnored {
		t.Log.Warn("the clock of this machine differs from the cluster's", "by", skew.Round(time.Second))
	}
}

// NoteMinute is NoteTime for a time in whole minutes. It assumes the middle of the minute.
func (t *Transport) NoteMinute(minutes uint32) {
	if minutes != 0 {
		t.NoteTime(int64(minutes)*60_000 + 30_000)
	}
}

// ClocksFarApart reports whether the clocks differed too much for sending when they were last compared.
func (t *Transport) ClocksFarApart() bool { return time.Duration(t.skew.Load()).Abs() > SkewMost }

// ClusterTime returns what the nodes' clock says when this machine's says now, accurately enough to compute the
// not-after of a message.
func (t *Transport) ClusterTime(now time.Time) (time.Time, error) {
	skew := time.Duration(t.skew.Load())
	switch {
	case skew.Abs() <= skewIgnored:
		return now, nil
	case skew.Abs() > SkewMost:
		return now, t.WrongClock()
	}
	return now.Add(skew), nil
}

// WrongClock returns an error if this machine's clock is so far from the cluster's that something may look too new or
// too old only for that reason.
func (t *Transport) WrongClock() error {
	now, skew := t.Rig.Now(), time.Duration(t.skew.Load())
	if skew.Abs() <= skewIgnored {
		return nil
	}
	e := errs.New(errs.CodeClockSkew, nil, "the time is %s on this machine but %s in the cluster",
		now.UTC().Format(time.RFC3339), now.Add(skew).UTC().Format(time.RFC3339))
	e.Hint = "Correct the clock that is wrong"
	return e
}

// Skew returns how far the clock of the nodes was ahead of this machine's when they were last compared.
func (t *Transport) Skew() time.Duration { return time.Duration(t.skew.Load()) }

// TimeOf converts a time of the protocol. 0 becomes the zero time.
func TimeOf(unixMillis int64) time.Time {
	if unixMillis == 0 {
		return time.Time{}
	}
	return time.UnixMilli(unixMillis).UTC()
}
