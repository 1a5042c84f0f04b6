// Package callstest tests client/postgres with real drivers. Tests beside that package would make its users download
// those drivers.
package callstest
