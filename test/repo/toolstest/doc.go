// Package toolstest contains the checks of the module that build the sealmq program.
package toolstest
