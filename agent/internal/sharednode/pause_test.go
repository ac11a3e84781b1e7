package sharednode

import (
	"testing"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/shared"
)

func TestSilentOutputs(t *testing.T) {
	for output, want := range map[string]bool{
		"":                                   true,
		"dial tcp 192.0.2.1:80: i/o timeout": true,
		"dial tcp 192.0.2.1:80: connect: no route to host":   true,
		"dial tcp 192.0.2.1:80: connect: connection refused": false,
		`Get "http://192.0.2.1": context deadline exceeded`:  true,
		"HTTP GET http://192.0.2.1: 503 Output: timeout":     false,
	} {
		if got := isSilent(&shared.Check{HasResult: true}, &health.Check{Status: health.Critical, Output: output}); got != want {
			t.Errorf("%q: got %v, want %v", output, got, want)
		}
	}
}
