// Package clustertest contains the tests that run whole clusters in one process. They drive the nodes through their
// listeners, with the Go client or with raw protocol frames, and inject faults through [broker.Testing].
//
// Most tests run in virtual time, on a simulated network and simulated disks. Their code must use packages network and
// files instead of net and os. The other tests need real sockets or files, or never wait and share one real cluster.
//
// The package has no API. To test an application against a cluster, use package clienttest.
package clustertest
