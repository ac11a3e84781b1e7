package cli

import (
	"testing"
	"time"
)

func TestFallbacksKeepTLS(t *testing.T) {
	env := map[string]string{"MUSTER_HTTP_ADDR": "https://a:8501", "MUSTER_HTTP_FALLBACK_ADDRS": "https://a:8501,b:8501,http://b:8501"}
	c := Connection{lookup: func(name string) string { return env[name] }}
	configs, err := c.Configs(time.Second, time.Second)
	if err != nil || len(configs) != 3 {
		t.Fatalf("got %d configurations, %v", len(configs), err)
	}
	for _, config := range configs[1:] {
		if got := baseURL(config); got != "https://b:8501" {
			t.Errorf("the token for %s goes to %s", config.Address, got)
		}
	}
}
