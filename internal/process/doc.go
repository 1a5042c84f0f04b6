// Package process sets how the system runs a process: how its threads are scheduled, on which processors, which
// memory pages its heap uses, as which user it runs, how it crashes, and how another program takes its place. It
// also tells how many files the process may open.
//
// It knows the system's calls and what each is good for. It must not know what the process does.
//
// Law: it is optional. Where a system has no such call, or forbids it, a process works all the same.
package process
