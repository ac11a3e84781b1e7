package config

import (
	"flag"
	"io"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// withFlags loads the configuration from the given flags, with -dev added.
func withFlags(args ...string) (*Config, error) {
	set := flag.NewFlagSet("", flag.ContinueOnError)
	set.SetOutput(io.Discard)
	flags := RegisterFlags(set)
	if err := set.Parse(append(args, "-dev")); err != nil {
		return nil, err
	}
	return load(flags.Sources(), testHost())
}

// hclFlag returns an -hcl flag that sets the key at the dotted path to value.
func hclFlag(path, value string) string {
	return "-hcl=" + strings.ReplaceAll(path, ".", " { ") + " = " + value + strings.Repeat(" }", strings.Count(path, "."))
}

func TestEveryKeyMayBeEmpty(t *testing.T) {
	for _, k := range keys {
		top, _, _ := strings.Cut(k.Path, ".")
		if k.protects() || k.Support == Removed || k.Type == Object || k.Type == Objects || slices.Contains([]string{"service", "check", "watches"}, top) {
			continue
		}
		args := []string{hclFlag(k.Path, `""`)}
		if k.Type == Strings {
			args = append(args, hclFlag(k.Path, `[""]`))
		}
		if k.Flag != "" {
			args = append(args, "-"+k.Flag+"=")
		}
		if _, err := withFlags(args...); err != nil {
			t.Errorf("%s: %v", args, err)
		}
	}
}

func TestEmptyValuesLeaveEarlierOnes(t *testing.T) {
	base := []string{"-datacenter=east", "-retry-interval=7s", "-retry-join=a", hclFlag("dns_config.service_ttl.web", `"1s"`)}
	want, err := withFlags(base...)
	if err != nil {
		t.Fatal(err)
	}
	for _, arg := range []string{
		"-datacenter=", "-node=", "-retry-interval=", "-retry-join=", "-join= ", "-retry-join=[]", "-http-port=", "-server=", "-node-meta=",
		hclFlag("datacenter", `""`), hclFlag("retry_interval", `""`), hclFlag("retry_join", `[""]`), hclFlag("retry_join_wan", `[""]`),
		hclFlag("dns_config.service_ttl.web", `""`), hclFlag("auto_encrypt.ip_san", `[""]`),
	} {
		got, err := withFlags(append(base, arg)...)
		if err != nil {
			t.Fatalf("%s: %v", arg, err)
		}
		if len(got.Warnings) != 1 || !strings.HasSuffix(got.Warnings[0], "an empty value is ignored") {
			t.Errorf("%s: warnings %q", arg, got.Warnings)
		}
		if got.settings, got.Warnings, got.warningKinds = want.settings, want.Warnings, want.warningKinds; !reflect.DeepEqual(got, want) {
			t.Errorf("%s changes the configuration", arg)
		}
	}
}

func TestEmptyValuesRemoveNoProtection(t *testing.T) {
	args := []string{"-https-port=", "-config-file=", "-config-dir=", "-serf-lan-allowed-cidrs=", "-allow-write-http-from=", hclFlag("serf_wan_allowed_cidrs", `[""]`)}
	for path := range strings.FieldsSeq(`acl acl.enabled acl_enable_key_list_policy tls.defaults.verify_incoming verify_outgoing tls.etcd.enabled
		auto_encrypt.tls auto_config.enabled encrypt_verify_incoming ports.dns_tls zookeeper.sasl_users etcd.certificate_tokens
		shared_node_check_cidrs check_probe_cidrs http_config.block_endpoints audit_read_prefixes`) {
		args = append(args, hclFlag(path, `""`))
	}
	for _, arg := range args {
		if _, err := withFlags(arg); err == nil || strings.Contains(err.Error(), "invalid config key") {
			t.Errorf("%s: %v", arg, err)
		}
	}
}

func TestValuesOfCopiedSetups(t *testing.T) {
	c, err := withFlags("-retry-join=[a]", "-retry-join=[::1]", "-hcl=limits { rpc_max_conns_per_client = 0, http_max_conns_per_client = -1 }")
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(c.RetryJoin, []string{"a", "[::1]"}) || c.RPCMaxConnsPerClient != math.MaxInt32 || c.HTTPMaxConnsPerClient != 0 {
		t.Errorf("joins %q, with %d RPC and %d HTTP connections", c.RetryJoin, c.RPCMaxConnsPerClient, c.HTTPMaxConnsPerClient)
	}
}
