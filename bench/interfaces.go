package bench

import (
	"fmt"
	"slices"
	"strings"
)

// InterfaceCaveat belongs to every table of [FormatInterfaces].
const InterfaceCaveat = "SealMQ has three nodes, and encrypts every message. " +
	"The other queues have one server, with no replica and no encryption."

// interfaceTitles are the workloads of the comparison of interfaces, in the order of their tables.
var interfaceTitles = [][2]string{
	{"send-1", "Lone sends per second"}, {"send-16", "Sends per second, from 16 senders"},
	{"jobs", "Jobs per second"}, {"latency_p50", "Median latency, ms"},
}

// FormatInterfaces returns a table for each workload, with a line for each interface and peer, and columns for each
// size. A cell is empty if it was not measured.
func FormatInterfaces(rows []VersusRow) string {
	var tables []string
	for _, title := range interfaceTitles {
		own := slices.DeleteFunc(slices.Clone(rows), func(r VersusRow) bool { return r.Workload != title[0] })
		if len(own) > 0 {
			tables = append(tables, formatInterfaceTable(title[1], own))
		}
	}
	return strings.Join(tables, "\n")
}

func formatInterfaceTable(title string, rows []VersusRow) string {
	var sizes []int
	var pairs [][2]string
	for _, r := range rows {
		sizes = append(sizes, r.Size)
		if pair := [2]string{r.Interface, r.Peer}; !slices.Contains(pairs, pair) {
			pairs = append(pairs, pair)
		}
	}
	slices.Sort(sizes)
	sizes = slices.Compact(sizes)
	var b strings.Builder
	header := []string{title, "Peer"}
	for _, n := range sizes {
		header = append(header, size(n)+": SealMQ / peer", "Times better")
	}
	writeHeader(&b, header...)
	for _, pair := range pairs {
		cells := make([]string, len(header))
		copy(cells, pair[:])
		for _, r := range rows {
			if pair == [2]string{r.Interface, r.Peer} {
				column := 2 + 2*slices.Index(sizes, r.Size)
				cells[column] = fmt.Sprintf("%s / %s", r.format(r.OursMedian), r.format(r.PeerMedian))
				cells[column+1] = ratioOf(r)
			}
		}
		writeCells(&b, cells...)
	}
	return b.String()
}
