// Package release names the version of this source tree, and the oldest feature level that it serves.
package release

// Version is the version of the programs, the clients and the Helm chart. Between releases it names the next one, and
// ends in "-dev". After a change, "make generate" copies it into the files that cannot import it.
const Version = "v0.8.0"

// FloorLevel is the lowest feature level at which this version serves mail: that of the previous release. Nodes replay
// the entries of every level, and then raise their groups to this one.
const FloorLevel = 7
