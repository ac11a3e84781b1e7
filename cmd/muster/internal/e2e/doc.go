// Package e2e tests the muster binary from outside: commands against real agents, the examples in
// the manual, third-party integrations, stored formats, upgrades, fault injection and process
// benchmarks. It contains only tests. Long-running tests are enabled by flags; see the Makefile.
//
// The Kubernetes tests ("make kubernetes") check the servers' manifest without a container runtime,
// because a mistake in it would otherwise show only in a user's cluster. They use a real control
// plane, and run the containers' commands as ordinary processes. "make guest" runs the manifest in
// real pods on one emulated node.
package e2e
