// Package process controls how the operating system runs a process: thread scheduling, CPU affinity, memory use, the
// user, crash behaviour, and replacement by another program. It also reports the limit on open files.
//
// All of these are optional. A process still works if the system does not support or allow them.
package process
