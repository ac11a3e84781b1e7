package democmd

import (
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// printGuide prints the addresses and some commands to try. program is the binary's name as the user typed it.
func printGuide(w io.Writer, program, dir string, environment []string) {
	var text strings.Builder
	text.WriteString("\nThe cluster is ready, with the services web, api and billing.\n\n")
	cli.PrintTable(&text, [][]string{
		{"  Web UI", "http://" + address(entry.http) + "/ui/"},
		{"  HTTP API", "http://" + address(entry.http) + "/v1/"},
		{"  DNS", address(entry.dns)},
		{"  etcd", address(entry.etcd)},
		{"  ZooKeeper", address(entry.zookeeper)},
		{"  Logs", dir},
	}, 2)
	text.WriteString("\nTry these in another terminal:\n\n")
	if names := connectionVariables(environment); len(names) > 0 {
		unset := "unset " + strings.Join(names, " ")
		if runtime.GOOS == "windows" {
			unset = "Remove-Item Env:" + strings.Join(names, ", Env:")
		}
		fmt.Fprintf(&text, "  # First, so that the commands reach the demo and not another cluster:\n  %s\n\n", unset)
	}
	cli.PrintTable(&text, [][]string{
		{"  " + program + " members", "# list the agents"},
		{fmt.Sprintf("  dig @%s -p %d web.service.consul SRV", host, entry.dns), "# find the instances of web"},
		{"  curl http://" + address(instances[0].port) + "/", "# call one"},
		{"  " + program + " traffic show web", "# see the canary's share"},
		{"  " + program + " demo kill web-2", "# break an instance"},
		{"  " + program + " status", "# see what needs attention"},
		{"  " + program + " why web", "# see the details"},
		{"  " + program + " demo kill leader", "# kill the leader"},
		{"  " + program + " operator raft list-peers", "# see the new leader"},
		{"  " + program + " demo repair", "# restart both"},
		{"  " + program + " services register -name=mine -port=3000", "# add your own service"},
	}, 2)
	text.WriteString("\nPress Ctrl-C to stop the cluster and remove its data.\n")
	fmt.Fprint(w, text.String())
}

// connectionVariables returns the names of the variables that tell commands how to reach an agent.
func connectionVariables(environment []string) (names []string) {
	for _, setting := range environment {
		name, value, _ := strings.Cut(setting, "=")
		for _, product := range []string{"MUSTER_", "CONSUL_"} {
			if value != "" && hasPrefix(name, product+"HTTP_", product+"CACERT", product+"CAPATH", product+"CLIENT_CERT", product+"CLIENT_KEY") {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return names
}
