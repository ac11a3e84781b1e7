package config

import (
	"path/filepath"
	"testing"
)

func TestSampleServicesFollowTheirApplicationAtOnce(t *testing.T) {
	files, _ := filepath.Glob(filepath.Join(samples, "service-*"))
	c, err := load(Sources{Dev: true, Files: files}, testHost())
	if err != nil || len(c.Services) == 0 {
		t.Fatalf("no services in %q: %v", files, err)
	}
	for _, service := range c.Services {
		for _, d := range service.Checks {
			if d.FailuresBeforeCritical > 1 || d.SuccessBeforePassing > 1 || d.DeregisterCriticalServiceAfter > 0 {
				t.Errorf("the check %q keeps a crashed instance in DNS, or a repaired one out of it", d.ID)
			}
		}
	}
}
