package config

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// publicKeys matches the keys whose strings cannot contain credentials.
var publicKeys = regexp.MustCompile(`^(` + strings.Join(strings.Fields(`
	.*_(file|dir|cidrs|san) .*\.(ca_path|tls_cipher_suites|certificate_tokens) .*locality\.(region|zone)
	addresses\..* advertise_addr.* bind_addr client_addr serf_[lw]an tagged_addresses unix_sockets\..*
	datacenter primary_datacenter node_(name|id|meta) shared_node domain alt_domain recursors server_name
	audit_read_prefixes log_level syslog_facility ui_config\.content_path http_config\.(block_endpoints|allow_write_http_from)
	etcd\.auto_compaction zookeeper\.sasl_tokens
	telemetry\.(metrics_prefix|prefix_filter|statsd_address|statsite_address|dogstatsd_addr|dogstatsd_tags)
	watches\.(datacenter|filter|key|prefix|service|tag|state|name|http_handler_config\.method)
	service\.(id|name|tags|address|ports\.name|socket_path|tagged_addresses\.address)
	check\.(id|name|service_id|status|method|expect_body|tcp|udp|grpc|h2ping|tls_server_name|docker_container_id|shell|alias_node|alias_service|os_service)
`), "|") + `)$`)

func TestEveryStringKeyIsReviewed(t *testing.T) {
	for _, key := range keys {
		switch key.Type {
		case String, Strings, StringMap, StringsMap, Any:
			shown := key.Support == Works && key.New == "" && !key.Secret && redactions[key.Path] == nil
			if shown && key.OneOf == nil && !publicKeys.MatchString(key.Path) {
				t.Errorf("/v1/agent/self would show %s: mark it as Secret, or add it to redactions or publicKeys", key.Path)
			}
		}
	}
	for path := range redactions {
		if table.paths[path] == nil {
			t.Errorf("redactions has the unknown key %s", path)
		}
	}
}

func loadDev(t *testing.T, hcl string) *Config {
	t.Helper()
	c, err := Load(Sources{Dev: true, HCL: []string{hcl}})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestSettingsHideSecrets(t *testing.T) {
	c := loadDev(t, `
		encrypt = "SECRETSECRETSECRETSECRETSECRET00"
		acl_token = "SECRET"
		acl { tokens { agent = "SECRET" } }
		zookeeper { sasl_users { kafka = "SECRET" } }
		retry_join = ["10.0.0.1", "provider=aws secret_access_key=SECRET"]
		start_join_wan = ["exec=/bin/find SECRET"]
		telemetry { circonus_submission_url = "https://example.com/SECRET" }
		connect { ca_config { token = "SECRET" } }
		http_config { response_headers { X-Key = "SECRET" } }
		limits { kv_max_value_size = 654321 }
		dns_config { service_ttl { ledger = "7s" } }
		enable_local_script_checks = true
		service {
			name = "web" token = "SECRET" meta { password = "SECRET" }
			tagged_addresses { wan { address = "10.0.0.2" port = 80 } }
			check { http = "https://u:SECRET@web:8/SECRET?k=SECRET" interval = "5s" body = "SECRET" header { Authorization = ["SECRET"] } }
		}
		check { name = "db" scriptargs = ["mysql", "-pSECRET"] interval = "5s" token = "SECRET" }
		watches = [
			{ type = "nodes" args = ["/bin/true", "SECRET"] token = "SECRET" },
			{ type = "nodes" handler = "true SECRET" },
			{ type = "nodes" handler_type = "http" http_handler_config { path = "http://SECRET:1/SECRET@hook" header { X-Key = ["SECRET"] } } },
		]`)
	encoded, err := json.Marshal(Settings(c, c))
	if err != nil {
		t.Fatal(err)
	}
	got := strings.ReplaceAll(string(encoded), `\u003chidden\u003e`, "*")
	if strings.Contains(got, "SECRET") {
		t.Errorf("the settings contain a secret: %s", got)
	}
	for _, want := range []string{
		`"limits.kv_max_value_size":654321`, `"dns_config.service_ttl":{"ledger":"7s"}`, `"retry_interval":"30s"`, `"leave_on_terminate":false`,
		`"encrypt":"*"`, `"acl.tokens.default":"*"`, `"zookeeper.sasl_users":{"kafka":"*"}`, `"retry_join":["10.0.0.1","provider=aws *"]`,
		`"header":{"Authorization":["*"]},"http":"https://web:8/*"`, `"tagged_addresses":{"wan":{"address":"10.0.0.2","port":80}}`,
	} {
		if !strings.Contains(got, want) {
			t.Errorf("%s is missing from %s", want, got)
		}
	}
}

func TestSettingsAfterReload(t *testing.T) {
	started := loadDev(t, `log_level = "info" retry_max = 1 recursors = ["10.0.0.1"]`)
	running := loadDev(t, `log_level = "warn" retry_max = 2`)
	if got := Settings(started, running); got["log_level"] != "warn" || got["retry_max"] != 1 || got["recursors"] != nil {
		t.Errorf("got %v", got)
	}
}

func TestSettingsLimitDefinitions(t *testing.T) {
	var hcl strings.Builder
	for i := range maxListedDefinitions + 3 {
		fmt.Fprintf(&hcl, "services { name = \"s%d\" }\n", i)
	}
	c := loadDev(t, hcl.String())
	if got := Settings(c, c)["services"].([]any); len(got) != maxListedDefinitions+1 || got[maxListedDefinitions] != "3 more" {
		t.Errorf("got %v", got)
	}
}
