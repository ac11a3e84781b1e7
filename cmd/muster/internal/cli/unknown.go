package cli

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// meshCommands are the Consul commands for features that Muster does not support.
var meshCommands = []string{"config", "connect", "intention", "license", "namespace", "partition", "peering", "resource", "troubleshoot"}

// commandHint returns advice for a command that Muster lacks but other tools have, such as "kv
// set". It returns "" for any other path. Suggesting the most similar name would often mislead in
// these cases: a user who typed "set" did not mean "get".
func commandHint(path string) string {
	switch path {
	case "muster services list", "muster services ls":
		return `to list services, run "muster catalog services"`
	case "muster register":
		return `to register a service, run "muster services register"`
	case "muster deregister":
		return `to deregister a service, run "muster services deregister"`
	case "muster nodes":
		return `to list nodes, run "muster catalog nodes"`
	case "muster kv set", "muster kv write":
		return `to write a key, run "muster kv put"`
	case "muster kv read":
		return `to read a key, run "muster kv get"`
	case "muster kv ls", "muster kv list":
		return `to list keys, run "muster kv get -keys"`
	case "muster kv rm", "muster kv del":
		return `to delete a key, run "muster kv delete"`
	case "muster etcd put", "muster etcd set", "muster etcd del", "muster etcd delete", "muster etcd rm":
		return "to change keys, use an etcd client such as etcdctl"
	case "muster zookeeper create", "muster zookeeper set", "muster zookeeper put", "muster zookeeper delete", "muster zookeeper rm":
		return "to change znodes, use a ZooKeeper client such as zkCli.sh"
	}
	return ""
}

// argumentHint returns advice for "muster status" or "muster health" if the user has passed what
// looks like a service name, although they take no arguments. Otherwise it returns "".
func argumentHint(path string, args []string) string {
	if (path != "muster status" && path != "muster health") || len(args) != 1 {
		return ""
	}
	// Repeat only an argument that looks like a service name. Anything else may be a mistyped flag
	// that contains a token.
	if first, _ := utf8.DecodeRuneInString(args[0]); !unicode.IsLetter(first) || strings.Contains(args[0], "=") {
		return ""
	}
	return fmt.Sprintf("to see the health of a service, run %.80q", "muster why "+args[0])
}

// unknown returns the message for an unknown subcommand, with a suggestion if there is one.
func (c *Command) unknown(name string) string {
	path := c.Path + " " + name
	text := fmt.Sprintf("unknown command %q", path)
	if c.isRoot() && slices.Contains(meshCommands, name) {
		return text + ": Muster has no service mesh, namespaces, partitions or licenses"
	}
	if hint := commandHint(path); hint != "" {
		return text + "; " + hint
	}
	var names []string
	for _, child := range c.Children {
		names = append(names, child.Name)
	}
	if best := Closest(name, names); best != "" {
		return fmt.Sprintf("%s; did you mean %q?", text, c.Path+" "+best)
	}
	if c.isRoot() && isProgramInImage(name) {
		return text + "; to run another program in this image, make it the container's entrypoint instead of its command"
	}
	return text
}
