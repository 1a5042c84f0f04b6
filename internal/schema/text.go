package schema

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Words returns the named values that users can choose.
func (s Setting) Words() (words []string) {
	for _, v := range s.Values {
		if !v.OutputOnly {
			words = append(words, v.Word)
		}
	}
	return words
}

// IndexOf returns the index in Values of one of [Setting.Words], or -1.
func (s Setting) IndexOf(word string) int {
	return slices.IndexFunc(s.Values, func(v Value) bool { return v.Word == word && !v.OutputOnly })
}

// AllowsNone reports whether the value 0 is spelled "none", and turns the setting off.
func (s Setting) AllowsNone() bool { return s.Kind != Choice && s.Default == 0 }

// Format returns a value as users type it, such as "14d" or "drop-oldest".
func (s Setting) Format(value uint64) string {
	switch {
	case value == 0 && s.AllowsNone():
		return "none"
	case s.Kind == Choice && value < uint64(len(s.Values)):
		return s.Values[value].Word
	case s.Kind == Duration:
		return formatDuration(DurationOf(value))
	case s.Kind == Flags:
		return s.formatFlags(value)
	case s.Kind == Rate:
		return formatRate(value)
	}
	return strconv.FormatUint(value, 10)
}

func (s Setting) formatFlags(value uint64) string {
	var words []string
	for bit := range 64 {
		switch {
		case value&(1<<bit) == 0:
		case bit < len(s.Values):
			words = append(words, s.Values[bit].Word)
		default:
			words = append(words, "form_"+strconv.Itoa(bit))
		}
	}
	return strings.Join(words, ",")
}

// ParseFlags reads "none", or a comma-separated list of words. The word "all" stands for the flags that the setting had
// at its own level, so that a later flag does not change what it means.
func (s Setting) ParseFlags(text string) (value uint64, err error) {
	if text == "none" {
		return 0, nil
	}
	for word := range strings.SplitSeq(text, ",") {
		word = strings.TrimSpace(word)
		if word != "all" && s.IndexOf(word) < 0 {
			return 0, fmt.Errorf("the values are none, all, or some of %s", strings.Join(s.Words(), ","))
		}
		for bit, v := range s.Values {
			if word == v.Word || word == "all" && v.Level <= s.Level {
				value |= 1 << bit
			}
		}
	}
	return value, nil
}

// DurationOf converts the value of a Duration setting. It saturates instead of overflowing.
func DurationOf(millis uint64) time.Duration {
	return time.Duration(min(millis, math.MaxInt64/uint64(time.Millisecond))) * time.Millisecond
}

func formatDuration(d time.Duration) string {
	if millis := d.Milliseconds(); millis >= day && millis%day == 0 {
		return strconv.FormatInt(millis/day, 10) + "d"
	}
	text := d.String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}

// DefaultText returns the value that a new mailbox has, as users type it.
func (s Setting) DefaultText() string { return s.Format(cmp.Or(s.ClientDefault, s.Default)) }

// RangeText describes the valid values, such as "1s to 12h".
func (s Setting) RangeText() string {
	text := s.Format(s.Min) + " to " + s.Format(s.Max)
	unbounded := s.Min == 1 && s.Max == MaxAmount
	switch {
	case s.Kind == Choice:
		return strings.Join(s.Words(), ", ")
	case s.Kind == Flags:
		return "none, all, or any of " + strings.Join(s.Words(), ",")
	case s.Kind == Size && unbounded:
		text = "a size such as 500MiB"
	case s.Kind == Count && unbounded:
		text = "a number"
	case s.Kind == Rate:
		text = "a rate such as 50/s, 10/m or 5/h"
	}
	if s.AllowsNone() {
		text += ", or none"
	}
	return text
}

// Summary returns Help, and says so if only the owner can change the setting.
func (s Setting) Summary() string {
	if s.OwnerOnly {
		return s.Help + " Only the owner can change it."
	}
	return s.Help
}

// Description returns the summary and the details.
func (s Setting) Description() string { return strings.TrimSpace(s.Summary() + " " + s.Details) }
