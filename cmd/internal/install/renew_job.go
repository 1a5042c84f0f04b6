package install

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"

	"github.com/sealmq/sealmq/manage/fail"
)

// CheckRenewal returns an error unless the timer that the package has enabled renews the cluster whose CAs are in a
// directory. If the unit has no allowed addresses yet, it lets the unit reach those of the nodes that are public.
func CheckRenewal(ctx context.Context, caDir string, nodeAddresses []string) error {
	j := Job{Name: "renew", CA: caDir}
	if !j.HasUser() {
		return errors.New("this host lacks the package, or is that of a node")
	}
	if err := cmp.Or(j.checkTree(), j.checkSigner()); err != nil {
		return err
	}
	if !j.IsInstalled("") {
		return fail.WithHint(errors.New("sealmq-renew.timer is not enabled"), "run: sealmq job install renew")
	}
	public := listPublicHosts(ctx, nodeAddresses)
	if public == nil || exists(dropInFile(j.unit(), addressesDropIn)) {
		return nil
	}
	if err := allowRanges(j.unit(), public); err != nil {
		return fail.WithHint(err, "run as root: sealmq job install renew --allow-address RANGE")
	}
	return controlUnit(j.unit())
}

// listPublicHosts returns the public IP addresses behind some HOST:PORT addresses.
func listPublicHosts(ctx context.Context, addresses []string) (public []string) {
	for _, address := range addresses {
		host, _, _ := net.SplitHostPort(address)
		all, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host) // Nobody reaches a node whose name is unknown.
		for _, ip := range slices.DeleteFunc(all, func(ip netip.Addr) bool { return !ip.IsGlobalUnicast() }) {
			if !ip.IsPrivate() {
				public = append(public, ip.Unmap().String())
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(public)))
}
