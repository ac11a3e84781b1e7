package config

import (
	"fmt"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/certs/certstest"
)

func TestAutoEncryptOnAClient(t *testing.T) {
	trust := fmt.Sprintf("tls { defaults { ca_file = %q, verify_incoming = true } }\n", certstest.NewAuthority(t, "ca").Cert)
	for hcl, want := range map[string]string{
		trust + `auto_encrypt { tls = true, ip_san = ["::2"] }, ports { https = 8501 }`: "true [::2] [127.0.0.1:8501] []",
		trust + `auto_encrypt { tls = true, ip_san = ["host"] }`:                        `must be IP addresses, but one is "host"`,
		`auto_encrypt { tls = true }`:                                                   "needs ca_file or ca_path",
		`auto_encrypt { allow_tls = true }`:                                             "applies only to servers",
	} {
		c, err := resolved(testHost("10.0.0.1"), `data_dir = "/data"`, hcl)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(c.TLS.Internal.VerifyOutgoing, c.AutoEncrypt.IPAddresses, c.HTTPSAddrs, c.Warnings)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", hcl, got, want)
		}
	}
}
