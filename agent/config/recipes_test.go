package config

import (
	"os"
	"regexp"
	"testing"
)

// The image's command listens on all addresses, and the recipes must leave only the store's port there.
func TestComposeRecipesExposeOnlyTheirStore(t *testing.T) {
	for _, store := range []string{"etcd", "zookeeper"} {
		page, err := os.ReadFile("../../docs/integrations/coming-from-" + store + ".md")
		recipe := regexp.MustCompile(`CONSUL_LOCAL_CONFIG: \|\n((?: {8}.*\n)+)`).FindSubmatch(page)
		if recipe == nil {
			t.Fatalf("%s: no recipe: %v", store, err)
		}
		c, err := resolved(testHost(), string(recipe[1]), `server = true, bootstrap_expect = 1, data_dir = "/data", client_addr = "0.0.0.0"`)
		if err != nil {
			t.Fatalf("%s: %v", store, err)
		}
		if open := c.Exposures(); len(open) != 1 || open[0].Kind != store+"-open" || beyondLoopback(c.DNSAddrs) != "" || !c.SerfLANAddr.IsLoopback() {
			t.Errorf("%s: exposes %+v, DNS at %v and gossip at %v", store, open, c.DNSAddrs, c.SerfLANAddr)
		}
	}
}
