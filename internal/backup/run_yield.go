package backup

import (
	"hash"
	"slices"

	"github.com/sealmq/sealmq/internal/sys/process"
)

// yieldBytes is how much a run works on before it lets the node's traffic have the processor.
const yieldBytes = 256 << 10

// worked counts bytes that the goroutine which feeds the run has handled.
func (r *Run) worked(bytes int) {
	if r.busy += bytes; r.busy >= yieldBytes {
		r.busy = 0
		process.Yield()
	}
}

// hashBeside hashes bytes beside the node's traffic.
func hashBeside(h hash.Hash, b []byte) {
	for piece := range slices.Chunk(b, yieldBytes) {
		process.Yield()
		h.Write(piece)
	}
}
