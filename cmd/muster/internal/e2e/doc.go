// Package e2e tests the muster binary from outside: commands against real agents, the examples in
// the manual, third-party integrations, stored formats, upgrades, fault injection and process
// benchmarks. It contains only tests. Long-running tests are enabled by flags; see the Makefile.
package e2e
