// Package nodes changes the nodes of a running cluster, and keeps the operator's files in step with them.
//
// A [FirstStart] starts the installed nodes of a new cluster.
//
// A [Change] adds, moves or removes a node, or changes the settings of the cluster. The cluster does the work after one
// request, so a Change can be interrupted and repeated. [Adopt] takes the files of running nodes into a restored CA
// directory. A [RollingRestart] restarts one node at a time, and stops at the first doubt.
//
// Unlike the operations of package ops, these use the code and the files of a node, so only the command line offers
// them. The package has no locks.
package nodes
