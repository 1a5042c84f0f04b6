// Package sim runs whole clusters of the production code through faults in virtual time.
//
// A schedule follows from its seed and its profile. It creates a cluster (package world), starts a workload whose
// results a model checks (packages workload and model), and injects faults from the table in faults.go. When the last
// fault has ended, a bare majority must serve clients within a bound. The workload then drains its mailboxes, and every
// node must return to the size of an idle node.
//
// To add a fault, write a function in one of the faults_*.go files and add a row to the table. Declare an event for the
// effect that the fault is meant to have, and count it where it is observed. "make sim" fails if it never happens.
//
// With stock Go, a seed repeats the faults and the operations, but not the order in which goroutines run. Package exact
// makes a run repeat exactly.
package sim
