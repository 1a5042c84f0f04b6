// Package parse reads the values that users type in flags and configuration files, such as sizes, times and mailbox
// settings.
package parse

import (
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/sys/textfile"
	"github.com/sealmq/sealmq/manage/fail"
)

var (
	sizeForm = regexp.MustCompile(`^([-+]?\d+(?:\.\d+)?) ?([A-Za-z]*)$`)
	// sizeUnits lacks KB, which some people read as 1,000 bytes and others as 1,024.
	sizeUnits = map[string]int64{
		"": 1, "B": 1,
		"kB": 1e3, "MB": 1e6, "GB": 1e9, "TB": 1e12,
		"KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30, "TiB": 1 << 40,
		"Ki": 1 << 10, "Mi": 1 << 20, "Gi": 1 << 30, "Ti": 1 << 40,
	}
)

// Size reads a positive number of bytes, such as 512KiB or 1.5 GB. It rounds down to whole bytes.
func Size(text string) (int64, error) {
	wrong := fmt.Errorf("%q is not a size like 512KiB, 32MiB or 1.5GB", text)
	match := sizeForm.FindStringSubmatch(singleSpaced(text))
	if match == nil {
		return 0, wrong
	}
	amount, ok := new(big.Rat).SetString(match[1])
	unit := sizeUnits[match[2]]
	if !ok || unit == 0 || unit == 1 && strings.Contains(match[1], ".") {
		return 0, wrong
	}
	bytes := new(big.Int).Mul(amount.Num(), big.NewInt(unit))
	bytes.Quo(bytes, amount.Denom())
	if bytes.Sign() <= 0 {
		return 0, fmt.Errorf("the size %q must be above zero", text)
	}
	if !bytes.IsInt64() || bytes.Int64() > 1<<62 {
		return 0, wrong
	}
	return bytes.Int64(), nil
}

// Count reads a positive 32-bit integer.
func Count(text string) (int, error) {
	n, err := strconv.ParseInt(text, 10, 32)
	if err != nil || n <= 0 {
		return 0, fmt.Errorf("%q is not a positive integer", text)
	}
	return int(n), nil
}

// ByteRate reads a [Size] per second, such as 20MiB or 20MiB/s. It returns 0 for no limit.
func ByteRate(text string) (int64, error) {
	if IsNoLimit(text) {
		return 0, nil
	}
	return Size(strings.TrimSuffix(text, "/s"))
}

// IsOff reports whether text turns a feature off.
func IsOff(text string) bool { return text == "none" || text == "off" }

// IsNoLimit reports whether text removes a limit.
func IsNoLimit(text string) bool { return IsOff(text) || text == "unlimited" }

// singleSpaced trims text, and replaces each run of white space with one plain space.
func singleSpaced(text string) string { return strings.Join(strings.Fields(text), " ") }

// OneOf returns an error unless text is one of words.
func OneOf(text string, words ...string) error {
	if !slices.Contains(words, text) {
		return fmt.Errorf("%q is not one of %s", text, strings.Join(words, ", "))
	}
	return nil
}

// CheckLease rejects a lease outside the nodes' limits, which a node would silently clamp. It accepts 0.
func CheckLease(d time.Duration) error {
	if d != 0 && (d < client.MinLease || d > client.MaxLease) {
		return fail.Usage("--lease %v: must be from %v to %v", d, client.MinLease, client.MaxLease)
	}
	return nil
}

// SmallFile returns the text of a file of up to [textfile.MaxBytes]. A file with other content is an error of usage.
func SmallFile(path string) ([]byte, error) {
	text, err := textfile.ReadFile(path, textfile.MaxBytes)
	return text, fail.OfText(err)
}

// OpenRegular opens a file, but not a device, which may never end, or a FIFO, which may never open.
func OpenRegular(path string) (*os.File, fs.FileInfo, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, nil, errors.New("is not a regular file")
	}
	f, err := os.Open(path)
	return f, info, err
}
