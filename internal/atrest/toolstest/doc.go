// Package toolstest has the tests of package atrest that need other programs. make test-tools runs them.
package toolstest
