package install

import (
	"os"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/manage/bundle"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/nodeconfig"
)

const addressesDropIn = "sealmq-addresses"

// checkRanges checks the values of --allow-address.
func checkRanges(ranges []string) error {
	if err := bundle.CheckAllowed(ranges); err != nil {
		return fail.Usage("--allow-address %v", err)
	}
	return nil
}

// allowRanges lets a service reach public addresses. Without ranges, it keeps those of an earlier installation.
func allowRanges(unit string, ranges []string) error {
	if len(ranges) == 0 {
		return nil
	}
	return writeDropIn(unit, addressesDropIn, "IPAddressAllow="+strings.Join(ranges, " "))
}

// allowAddresses applies the ranges of the flag, or else those of the bundle unless the host has newer ones.
func (n *Node) allowAddresses(members []broker.Member) error {
	file := dropInFile(nodeUnit, addressesDropIn)
	installed, missing := os.Stat(file)
	switch {
	case len(n.Allow) > 0:
		return allowRanges(nodeUnit, n.Allow)
	case len(n.Bundle.Allow) > 0 && (missing != nil || installed.ModTime().Before(n.Bundle.Created)):
		if err := allowRanges(nodeUnit, n.Bundle.Allow); err != nil {
			return err
		}
		return os.Chtimes(file, n.Bundle.Created, n.Bundle.Created)
	case missing != nil && slices.ContainsFunc(members, nodeconfig.IsPublic):
		n.Say("warning: the nodes have public addresses, which the unit blocks unless --allow-address has named them")
	case missing != nil:
		n.Say("note: without --allow-address, the unit blocks clients and buckets at public addresses")
	}
	return nil
}
