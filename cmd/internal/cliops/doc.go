// Package cliops implements the operations of several steps that only the command line offers, such as adding nodes,
// rolling restarts and certificate renewal. Unlike those of package ops, they may use the code and files of a node.
package cliops
