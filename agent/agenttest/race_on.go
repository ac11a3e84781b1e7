//go:build race

package agenttest

// RaceDetector reports whether the test binary was built with the race detector. The detector
// supports at most about 8,000 goroutines, and does not cover other processes.
const RaceDetector = true
