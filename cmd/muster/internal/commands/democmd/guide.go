package democmd

import (
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// suggestions has no comments after its commands, because an interactive zsh would pass them on as
// arguments.
const suggestions = `
List the agents, find the instances of web, call one, and see the canary's share:
  %[1]s members
  dig @%[2]s -p %[3]d web.service.consul SRV
  curl http://%[4]s/
  %[1]s traffic show web

Break an instance, and see what needs attention and why:
  %[1]s demo kill web-2
  %[1]s status
  %[1]s why web

Kill the leader, see the new leader, and restart the instance and the server:
  %[1]s demo kill leader
  %[1]s operator raft list-peers
  %[1]s demo repair

Add your own service:
  %[1]s services register -name=mine -port=3000

Press Ctrl-C to stop the cluster and remove its data.
`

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
	text.WriteString("\nTry these commands in another terminal.\n")
	if names := connectionVariables(environment); len(names) > 0 {
		unset := "unset " + strings.Join(names, " ")
		if runtime.GOOS == "windows" {
			unset = "Remove-Item Env:" + strings.Join(names, ", Env:")
		}
		fmt.Fprintf(&text, "\nFirst make the commands reach the demo, and not another cluster:\n  %s\n", unset)
	}
	fmt.Fprintf(&text, suggestions, program, host, entry.dns, address(instances[0].port))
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
