package bundle

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"path/filepath"
	"strings"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/textfile"
)

// HostSettings go into all bundles of a tree, so that a later node is installed like the first ones.
type HostSettings struct {
	Environment []byte   // lines of NAME=value
	Allow       []string // the public addresses that a node's unit may reach
}

// These files of a tree have its [HostSettings].
const nodeEnvFile, nodeAllowFile = "node.env", "node.allow"

// Save stores the settings that are not empty in a tree.
func (s HostSettings) Save(tree string) error {
	if s.Environment != nil {
		if err := durable.Replace(filepath.Join(tree, nodeEnvFile), s.Environment); err != nil {
			return err
		}
	}
	if len(s.Allow) == 0 {
		return nil
	}
	return durable.Replace(filepath.Join(tree, nodeAllowFile), []byte(strings.Join(s.Allow, "\n")+"\n"))
}

// readAllowed reads and validates the addresses in a tree's node.allow. A missing file has none.
func readAllowed(tree string) ([]string, error) {
	path := filepath.Join(tree, nodeAllowFile)
	text, err := textfile.ReadFile(path, textfile.MaxBytes)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	ranges := strings.Fields(string(text))
	if err := CheckAllowed(ranges); err != nil {
		return nil, &pki.FileError{Path: path, Reason: "has " + err.Error()}
	}
	return ranges, nil
}

// CheckAllowed checks values for the setting IPAddressAllow= of a unit.
func CheckAllowed(ranges []string) error {
	for _, r := range ranges {
		_, noRange := netip.ParsePrefix(r)
		if ip, err := netip.ParseAddr(r); (err != nil || ip.Zone() != "") && noRange != nil && r != "any" {
			return fmt.Errorf("%q: must be an IP address, a range such as 203.0.113.0/24, or any", r)
		}
	}
	return nil
}
