package envelope

import (
	"math"
	"time"
)

// ClockSkew is the tolerated difference between two clocks. Validity checks allow this tolerance at both ends of a
// period.
const ClockSkew = 5 * time.Minute

// MaxValidity is the maximum validity period of an identity statement, and therefore of a key record.
const MaxValidity = 30 * 24 * time.Hour

// toMinutes returns t in whole unix minutes, rounded down and clamped to what 32 bits hold.
func toMinutes(t time.Time) uint32 {
	m := t.Unix() / 60
	switch {
	case t.Unix() < 0:
		return 0
	case m > math.MaxUint32:
		return math.MaxUint32
	}
	return uint32(m)
}

func fromMinutes(m uint32) time.Time { return time.Unix(int64(m)*60, 0).UTC() }

// checkWindow returns an error unless now lies between notBefore and notAfter, give or take ClockSkew.
func checkWindow(now, notBefore, notAfter time.Time) error {
	if now.Before(notBefore.Add(-ClockSkew)) {
		return ErrNotYetValid
	}
	return checkNotAfter(now, notAfter)
}

// checkNotAfter returns [ErrExpired] if now is more than [ClockSkew] after notAfter.
func checkNotAfter(now, notAfter time.Time) error {
	if now.After(notAfter.Add(ClockSkew)) {
		return ErrExpired
	}
	return nil
}
