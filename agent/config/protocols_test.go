package config

import (
	"fmt"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/certs/certstest"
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

func TestPortsAreNoMoreOpenThanTheHTTPAPI(t *testing.T) {
	ca := certstest.NewAuthority(t, "ca")
	own := ca.Issue(t, "agent")
	const public = `addresses { etcd = "192.0.2.1" zookeeper = "192.0.2.1" xds = "192.0.2.1" }`
	files := fmt.Sprintf(`tls { defaults { ca_file = %q cert_file = %q key_file = %q } }`, ca.Cert, own.Cert, own.Key)
	const mutual, https = `tls { defaults { verify_incoming = true } }`, `ports { https = 8501 } addresses { https = "192.0.2.1" }`
	automatic := fmt.Sprintf(`server = false auto_encrypt { tls = true } tls { defaults { ca_file = %q } }`, ca.Cert)
	for name, c := range map[string]struct {
		hcl  []string
		want string // the demands of the etcd, ZooKeeper and xDS ports
	}{
		"no TLS":                  {[]string{public}, "plain plain plain"},
		"an unused certificate":   {[]string{public, files}, "plain plain plain"},
		"only HTTPS":              {[]string{public, files, https}, "TLS TLS TLS"},
		"client certificates":     {[]string{public, files, mutual}, "mTLS mTLS mTLS"},
		"loopback":                {[]string{files, mutual}, "plain plain plain"},
		"plain HTTP is open":      {[]string{public, files, mutual, `addresses { http = "192.0.2.1" }`}, "plain plain plain"},
		"an explicit setting":     {[]string{public, files, mutual, `tls { etcd { enabled = false } }`}, "plain mTLS mTLS"},
		"a relaying client agent": {[]string{public, files, mutual, `server = false`}, "TLS TLS mTLS"},
		"auto_encrypt":            {[]string{public, https, automatic}, "TLS TLS TLS"},
	} {
		base := fmt.Sprintf(`server = true data_dir = %q bind_addr = "127.0.0.1" ports { etcd = 2379 zookeeper = 2181 xds = 8502 }`, t.TempDir())
		cfg, err := Load(Sources{HCL: append([]string{base}, c.hcl...)})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		demand := func(tls, mutual bool) string {
			return map[[2]bool]string{{false, false}: "plain", {true, false}: "TLS", {true, true}: "mTLS"}[[2]bool{tls, mutual}]
		}
		got := demand(cfg.Etcd.TLS, cfg.TLS.Etcd.VerifyIncoming) + " " + demand(cfg.ZooKeeper.TLS, cfg.TLS.ZooKeeper.VerifyIncoming) + " " + demand(cfg.XDS.TLS, cfg.TLS.XDS.VerifyIncoming)
		if got != c.want || len(cfg.Notes) != strings.Count(c.want, "TLS") {
			t.Errorf("%s: got %s with the notes %q, want %s", name, got, cfg.Notes, c.want)
		}
		store, err := certs.Open(cfg.TLS, nil)
		if err != nil || (store.XDS() != nil) != cfg.XDS.TLS {
			t.Errorf("%s: the certificates do not fit the xDS port: %v", name, err)
		}
	}
}
