package config

import (
	"flag"
	"strings"
	"testing"
)

func TestVariablesOfAReplacedImage(t *testing.T) {
	for name, c := range map[string]struct {
		variables, flags, want string
		outside                bool
	}{
		"etcd":                 {variables: "ETCD_ROOT_PASSWORD", want: `ports.etcd is disabled, but the container has etcd's variable "ETCD_ROOT_PASSWORD"`},
		"ZooKeeper":            {variables: "ZOOKEEPER_CLIENT_PORT", flags: "-etcd-port=2379", want: "CONSUL_LOCAL_CONFIG to 'ports { zookeeper = 2181 }'"},
		"the port is enabled":  {variables: "ZOO_MY_ID", flags: "-zookeeper-port=2181"},
		"outside the image":    {variables: "ETCD_NAME", outside: true},
		"a client's variable":  {variables: "ETCDCTL_API"},
		"a Kubernetes Service": {variables: "ETCD_SERVICE_HOST ETCD_SERVICE_PORT ETCD_PORT ETCD_PORT_2379_TCP_ADDR"},
		"beside that Service":  {variables: "ETCD_SERVICE_HOST ETCD_NAME", want: `"ETCD_NAME"`},
	} {
		t.Run(name, func(t *testing.T) {
			if !c.outside {
				t.Setenv(envImageRoot, t.TempDir())
			}
			for variable := range strings.FieldsSeq(c.variables) {
				t.Setenv(variable, "s3cret")
			}
			set := flag.NewFlagSet("agent", flag.ContinueOnError)
			flags := RegisterFlags(set)
			if err := set.Parse(strings.Fields("-dev " + c.flags)); err != nil {
				t.Fatal(err)
			}
			cfg, err := load(flags.Sources(), testHost("10.0.0.1"))
			if err != nil {
				t.Fatal(err)
			}
			if got := strings.Join(cfg.Warnings, "\n"); !strings.Contains(got, c.want) || (c.want == "") != (got == "") || strings.Contains(got, "s3cret") {
				t.Errorf("got the warnings %q, want %q", got, c.want)
			}
		})
	}
}
