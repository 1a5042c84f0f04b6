// Package toolstest contains the tests of package durable that need root.
package toolstest
