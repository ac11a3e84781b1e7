// Package config loads the agent configuration. It parses files, flags, environment variables
// and HCL fragments, merges them, and validates the result into an immutable [Config].
package config
