package config

import (
	"strings"
	"testing"
)

func TestProtocolsAreOffByDefault(t *testing.T) {
	c, err := Load(Sources{Dev: true})
	if err != nil {
		t.Fatal(err)
	}
	if c.Etcd.Addrs != nil || c.ZooKeeper.Addrs != nil || c.Etcd.QuotaBytes != 512<<20 || c.ZooKeeper.QuotaBytes != 256<<20 || !c.Etcd.CompactAtQuota {
		t.Errorf("got %+v and %+v", c.Etcd, c.ZooKeeper)
	}
}

func TestInvalidProtocolSettings(t *testing.T) {
	for hcl, want := range map[string]string{
		`ports { etcd = 2379 zookeeper = 2379 }`:                 "conflicts with etcd",
		`ports { etcd = 2379 } addresses { etcd = "unix:///s" }`: "addresses.etcd must be an IP address",
		`etcd { quota_bytes = 2147483649 }`:                      "2147483648",
		`etcd { advertise_client_urls = ["a:2379"] }`:            `but has "a:2379"`,
		`etcd { auto_compaction = "1" }`:                         `"quota", "off" or a retention period`,
		`etcd { auto_compaction = "-1h" }`:                       `but is "-1h"`,
		`etcd { progress_notify_interval = "0s" }`:               "must be greater than 0s",
		`etcd { certificate_tokens { "kube.api" = "x" } }`:       `"kube.api" must be a token's accessor ID`,
		`zookeeper { max_request_bytes = 20000000 }`:             "10485760",
		`zookeeper { min_session_timeout = "0s" }`:               "at least 100ms",
		`zookeeper { min_session_timeout = "2m" }`:               "greater than zookeeper.max_session_timeout",
		`zookeeper { max_session_timeout = "1s" }`:               "less than zookeeper.min_session_timeout",
		`zookeeper { max_session_timeout = "1000h" }`:            "at most 576h",
		`tls { zookeeper { enabled = true } }`:                   "needs cert_file and key_file",
		`tls { etcd { verify_incoming = true } }`:                "tls.etcd.enabled must be set",
	} {
		if _, err := Load(Sources{Dev: true, HCL: []string{hcl}}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", hcl, err, want)
		}
	}
}
