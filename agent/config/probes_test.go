package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestCheckProbeNetworks(t *testing.T) {
	unset, err := withFlags("-node=a")
	if err != nil || unset.CheckProbeNetworks != nil {
		t.Fatalf("the default is not nil: %v", err)
	}
	for value, want := range map[string]string{`[]`: "[]", `["10.1.2.3/8", " fd00::/8"]`: "[10.0.0.0/8 fd00::/8]"} {
		c, err := withFlags("-node=a", hclFlag("check_probe_cidrs", value))
		if err != nil || c.CheckProbeNetworks == nil || fmt.Sprint(c.CheckProbeNetworks) != want {
			t.Fatalf("%s: got %v, %v", value, c, err)
		}
		if applied := Compare(unset, unset, c).Applied; len(applied) != 1 || applied[0].Key != "check_probe_cidrs" {
			t.Errorf("%s: a reload reports %v", value, applied)
		}
	}
	_, err = withFlags(hclFlag("check_probe_cidrs", `["10.0.0.0/8", "172.18.0.2"]`))
	if err == nil || !strings.Contains(err.Error(), "check_probe_cidrs") || !strings.Contains(err.Error(), `"172.18.0.2"`) {
		t.Errorf("an address without a length: got %v", err)
	}
}
