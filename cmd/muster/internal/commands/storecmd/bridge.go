package storecmd

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/url"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func bridgeCommand() *cli.Command {
	return &cli.Command{
		Name:    "bridge",
		Summary: "Publish services from ZooKeeper clients, etcd clients or Kubernetes in the catalog",
		Details: `A bridge registers the services that clients write below a znode or an etcd prefix, or
the annotated Services of a Kubernetes cluster, so that DNS and the HTTP API find them.
In the catalog, a bridge's instances belong to the node bridge-NAME, where NAME is the
name of the bridge.`,
		Examples: []cli.Example{{Description: "List the bridges", Line: "muster bridge list"}},
		Children: []*cli.Command{{
			Name: "delete", Summary: "Delete a bridge and deregister its instances", Arguments: "NAME", MinArgs: 1, MaxArgs: 1,
			Details:  "Znodes, etcd keys and Kubernetes objects are not changed. Requires operator:write.",
			Examples: []cli.Example{{Description: "Delete a bridge", Line: "muster bridge delete spring"}},
			New:      func() cli.Runner { return &bridgeDelete{} },
		}, {
			Name: "list", Summary: "List the bridges",
			Examples: []cli.Example{{Description: "Find frozen bridges and skipped entries", Line: "muster bridge list"}},
			New:      func() cli.Runner { return &bridgeList{} },
		}, {
			Name: "read", Summary: "Show a bridge and the source entries that it does not publish", Arguments: "NAME", MinArgs: 1, MaxArgs: 1,
			Examples: []cli.Example{{Description: "Find out why an instance is missing", Line: "muster bridge read spring"}},
			New:      func() cli.Runner { return &bridgeRead{} },
		}, {
			Name: "set", Summary: "Create or replace a bridge", Arguments: "NAME", MinArgs: 1, MaxArgs: 1,
			Details: `Requires operator:write. With ACLs, the bridge uses the token in -bridge-token-file,
which needs service:write on the services that the bridge publishes. That token also
needs znode:read below -path for a ZooKeeper bridge, or etcd_key:read below -path for an
etcd bridge.`,
			Examples: []cli.Example{
				{Description: "Publish Spring Cloud services", Line: "muster bridge set -format=curator -path=/services spring"},
				{Description: "Publish Dubbo providers, with ACLs", Line: "muster bridge set -format=dubbo -path=/dubbo -bridge-token-file=token dubbo"},
				{Description: "Publish Kubernetes Services", Line: "muster bridge set -format=kubernetes -kubernetes-host=https://k8s.example.com:6443 -kubernetes-ca-cert=@ca.crt -kubernetes-service-account-jwt=@reader.jwt east"},
			},
			New: func() cli.Runner { return &bridgeSet{} },
		}},
	}
}

func bridgePath(name string) string { return "/v1/bridge/" + url.PathEscape(name) }

// writer holds the connection flags that all commands that modify data share.
type writer struct{ connection cli.Connection }

func (r *writer) Define(flags *flag.FlagSet) {
	r.connection.DefineServer(flags)
}

func (r *writer) send(method, path string, body any) (ok bool, err error) {
	config, err := r.connection.Config()
	if err == nil {
		err = r.connection.CallJSON(config, method, path, url.Values{}, body, &ok)
	}
	return ok, err
}

type bridgeSet struct {
	writer
	body struct {
		Format, Path, Token             string
		Host, CACert, ServiceAccountJWT string `json:",omitempty"`
	}
	hasPath   bool
	tokenFile string
}

func (r *bridgeSet) Define(flags *flag.FlagSet) {
	r.writer.Define(flags)
	flags.StringVar(&r.body.Format, "format", "", "The `convention` by which the services are registered in the source: curator (also used by Spring Cloud), dubbo or serverset for ZooKeeper, grpc for etcd, or kubernetes. Required.")
	flags.Func("path", "The znode or etcd `prefix` below which clients register their services. Required, but may be empty with -format=grpc. With -format=kubernetes, this flag is optional and names a namespace.", func(path string) error {
		r.body.Path, r.hasPath = path, true
		return nil
	})
	flags.StringVar(&r.tokenFile, "bridge-token-file", "", "A `file` with the ACL token that the bridge uses. Default: the anonymous token.")
	flags.StringVar(&r.body.Host, "kubernetes-host", "", "The HTTPS `URL` of the Kubernetes API server.")
	flags.StringVar(&r.body.CACert, "kubernetes-ca-cert", "", "The CA certificate of the Kubernetes API server as `PEM`, @FILE, or - for standard input.")
	flags.StringVar(&r.body.ServiceAccountJWT, "kubernetes-service-account-jwt", "", "The service account `JWT` for the Kubernetes API server, @FILE, or - for standard input.")
}

func (r *bridgeSet) Run(streams cli.Streams, args []string) (err error) {
	if r.body.Format == "" || (!r.hasPath && r.body.Format != "kubernetes") {
		return errors.New("-format and -path are required, as in -format=curator -path=/services")
	}
	for _, field := range []*string{&r.body.CACert, &r.body.ServiceAccountJWT} {
		text, err := cli.ReadText(*field, streams.In)
		if err != nil {
			return err
		}
		*field = string(text)
	}
	if r.tokenFile != "" {
		r.body.Token, err = cli.ReadToken(r.tokenFile)
		if err != nil {
			return err
		}
	}
	if _, err := r.send(http.MethodPut, bridgePath(args[0]), r.body); err != nil {
		return failed(err, "set bridge %q", args[0])
	}
	fmt.Fprintf(streams.Out, "Bridge %s is set. Its instances are on node bridge-%[1]s.\n", args[0])
	return nil
}

type bridgeDelete struct{ writer }

func (r *bridgeDelete) Run(streams cli.Streams, args []string) error {
	existed, err := r.send(http.MethodDelete, bridgePath(args[0]), nil)
	if err == nil && !existed {
		err = errNotFound
	}
	if err == nil {
		fmt.Fprintf(streams.Out, "Deleted bridge %s and its instances.\n", args[0])
	}
	return failed(err, "delete bridge %q", args[0])
}

type bridgeInfo struct {
	Name, Format, Path, Host, Node, Frozen string
	Instances, SkippedCount                int
	Skipped                                []struct{ Path, Reason string }
}

func (b *bridgeInfo) status() string {
	if b.Frozen != "" {
		return "frozen: " + b.Frozen
	}
	return "active"
}

type bridgeList struct{ view }

func (r *bridgeList) Run(streams cli.Streams, _ []string) error {
	var items []json.RawMessage
	if err := r.get("/v1/bridges", url.Values{}, &items); err != nil {
		return failed(err, "list the bridges")
	}
	return table[bridgeInfo]{
		header: []string{"Name", "Format", "Path", "Instances", "Skipped", "Status"},
		row: func(b *bridgeInfo) []any {
			return []any{b.Name, b.Format, b.Path, b.Instances, b.SkippedCount, b.status()}
		},
	}.print(streams.Out, r.format, items)
}

type bridgeRead struct{ view }

func (r *bridgeRead) Run(streams cli.Streams, args []string) error {
	return failed(show(&r.view, streams.Out, bridgePath(args[0]), url.Values{}, func(b *bridgeInfo) {
		fields := [][]any{
			{"Name", b.Name}, {"Format", b.Format}, {"Path", b.Path}, {"Node", b.Node},
			{"Status", b.status()}, {"Instances", b.Instances}, {"Skipped", b.SkippedCount},
		}
		if b.Host != "" {
			fields = append(fields, []any{"Host", b.Host})
		}
		printFields(streams.Out, fields)
		if empty := b.Instances == 0 && b.SkippedCount == 0 && b.Frozen == ""; empty && b.Host != "" {
			fmt.Fprintln(streams.Err, `The bridge has found no instances. A Service needs the annotation consul.hashicorp.com/service-sync: "true".`)
		} else if empty {
			fmt.Fprintln(streams.Err, "The bridge has found no registrations. If clients have registered, check its -path and -format.")
		}
		for _, s := range b.Skipped {
			fmt.Fprintf(streams.Out, "  %s\n", cli.Printable(s.Path+": "+s.Reason))
		}
	}), "read bridge %q", args[0])
}
