// Package cli is the framework that Muster's commands share: the command tree, flag parsing, help,
// shell completion, output formats, exit codes and the connection to the agent.
//
// It builds on package flag because scripts written for Consul use long flags with a single dash.
package cli
