package finish

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"regexp"
	"slices"
	"strings"
)

// A code has two parts: one for the listed names and titles, and one for the listed certificates. Each confirms only
// exactly its list. The second still fits after an interrupted run has adopted the names.
const (
	namesPart = iota
	certificatesPart
)

// partBytes is the size of the hash in each part of a code.
const partBytes = 6

// noPart stands for an empty list.
const noPart = "0"

var codeForm = regexp.MustCompile(`^[0-9a-f]+-[0-9a-f]+$`)

// IsCode reports whether a text has the form of a code.
func IsCode(text string) bool { return codeForm.MatchString(text) }

// hashList returns the part of a code for a list, in whatever order.
func hashList(items [][]byte) string {
	if len(items) == 0 {
		return noPart
	}
	all := sha256.New()
	for _, item := range slices.SortedFunc(slices.Values(items), bytes.Compare) {
		sum := sha256.Sum256(item)
		all.Write(sum[:])
	}
	return hex.EncodeToString(all.Sum(nil)[:partBytes])
}

// isConfirmed reports whether a part of --confirm stands for exactly these items.
func (f *finisher) isConfirmed(part int, items [][]byte) bool {
	return f.Code != "" && len(items) > 0 && strings.Split(f.Code, "-")[part] == hashList(items)
}

// offerCode puts the hash of the listed items into the code of the result.
func (f *finisher) offerCode(part int, items [][]byte) {
	parts := []string{noPart, noPart}
	if f.result.Code != "" {
		parts = strings.Split(f.result.Code, "-")
	}
	parts[part] = hashList(items)
	f.result.Code = ""
	if parts[namesPart] != noPart || parts[certificatesPart] != noPart {
		f.result.Code = strings.Join(parts, "-")
	}
}

// adviseOnConfirming returns what the operator must do about a list that is not confirmed.
func (f *finisher) adviseOnConfirming() string {
	if f.Code != "" {
		return "the code was not printed for this list. Check the list below again, and pass its code with --confirm"
	}
	return "check the list below, and add --confirm"
}
