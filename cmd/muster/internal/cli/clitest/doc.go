// Package clitest provides test helpers for commands: a stub agent, assertions on a command's
// output and exit code, and a pseudoterminal.
package clitest
