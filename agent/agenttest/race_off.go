//go:build !race

package agenttest

// RaceDetector reports whether the test binary was built with the race detector.
const RaceDetector = false
