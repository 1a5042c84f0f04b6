// Package release names the version of this source tree.
package release

// Version is the version of the programs, the clients and the Helm chart. Between releases it names the next one, and
// ends in "-dev". After a change, "make generate" copies it into the files that cannot import it.
const Version = "v0.8.0-dev"
