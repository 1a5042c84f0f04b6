// Package toolstest has the tests of whole clusters that need to mount a file system. make test-tools runs them.
package toolstest
