package democmd

import (
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
)

const (
	host = "127.0.0.1"
	// controlPort receives the requests of "demo kill" and "demo repair".
	controlPort = 18000
	// canaryPolicy is the traffic policy of the service web.
	canaryPolicy = `{"Weights": [{"Tag": "canary", "Percent": 10}]}`
)

// node is an agent and its ports. A port of 0 is disabled.
type node struct {
	name, zone                              string
	http, dns, etcd, zookeeper, gossip, rpc int
}

// instance is an instance of a sample service.
type instance struct {
	service, id, node, tag string
	port                   int
}

// The demo's agents and instances use fixed ports below the ephemeral port range. No outgoing
// connection can therefore take a port while its owner is stopped.
var (
	// entry is the agent that users connect to, on the default ports. It is a client agent, so
	// those ports stay open when any server is killed.
	entry   = node{name: "app-1", zone: "a", http: 8500, dns: 8600, etcd: 2379, zookeeper: 2181, gossip: 8301}
	servers = []node{
		{name: "server-1", zone: "a", http: 18010, gossip: 18011, rpc: 18012, etcd: 18013, zookeeper: 18014},
		{name: "server-2", zone: "b", http: 18020, gossip: 18021, rpc: 18022, etcd: 18023, zookeeper: 18024},
		{name: "server-3", zone: "c", http: 18030, gossip: 18031, rpc: 18032, etcd: 18033, zookeeper: 18034},
	}
	nodes = slices.Concat([]node{entry, {name: "app-2", zone: "b", http: 18040, gossip: 18041}}, servers)

	instances = []instance{
		{"web", "web-1", "app-1", "v1", 18051},
		{"web", "web-2", "app-2", "v1", 18052},
		{"web", "web-3", "app-2", "canary", 18053},
		{"api", "api-1", "app-1", "v1", 18054},
		{"api", "api-2", "app-2", "v1", 18055},
		{"billing", "billing-1", "app-2", "v1", 18056},
	}
)

func address(port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

// config returns the agent's configuration, for encoding as JSON.
func (n node) config(dir string) map[string]any {
	type object = map[string]any
	ports := object{"serf_lan": n.gossip, "serf_wan": -1}
	for name, port := range map[string]int{"http": n.http, "dns": n.dns, "etcd": n.etcd, "zookeeper": n.zookeeper} {
		if port == 0 {
			port = -1
		}
		ports[name] = port
	}
	var join []string
	for _, s := range servers {
		join = append(join, address(s.gossip))
	}
	config := object{
		"node_name": n.name, "locality": object{"region": "demo", "zone": n.zone}, "data_dir": filepath.Join(dir, n.name),
		"bind_addr": host, "client_addr": host, "ports": ports, "ui_config": object{"enabled": true},
		"retry_join": join, "retry_interval": "1s", "rejoin_after_leave": true,
	}
	if n.rpc != 0 {
		ports["server"], config["server"], config["bootstrap_expect"] = n.rpc, true, len(servers)
		config["autopilot"] = object{"min_quorum": len(servers)} // keep a killed server in the Raft configuration
		return config
	}
	var services []object
	for _, i := range instances {
		if i.node == n.name {
			services = append(services, object{
				"name": i.service, "id": i.id, "tags": []string{i.tag}, "port": i.port,
				"check": object{"name": "HTTP", "http": "http://" + address(i.port) + "/", "interval": "10s", "timeout": "5s"},
			})
		}
	}
	config["services"] = services
	return config
}

// port is a port that the demo opens.
type port struct {
	number  int
	purpose string
	udp     bool // whether UDP is needed in addition to TCP
}

// allPorts returns all ports that the demo opens, starting with the entry agent's default ports.
func allPorts() []port {
	var all []port
	for _, n := range nodes {
		all = append(all, port{n.http, "HTTP", false}, port{n.dns, "DNS", true}, port{n.etcd, "etcd", false},
			port{n.zookeeper, "ZooKeeper", false}, port{n.gossip, "gossip", true}, port{n.rpc, "RPC", false})
	}
	for _, i := range instances {
		all = append(all, port{i.port, "the instance " + i.id, false})
	}
	all = append(all, port{controlPort, `"muster demo kill"`, false})
	return slices.DeleteFunc(all, func(p port) bool { return p.number == 0 })
}

// checkPorts returns an error that names the first port that is not free.
func checkPorts(ports []port) error {
	for _, p := range ports {
		// Try to connect first. On macOS and Windows, binding a port succeeds even if another
		// program listens on it with the wildcard address.
		if conn, err := net.DialTimeout("tcp", address(p.number), probeTimeout); err == nil {
			_ = conn.Close()
			return fmt.Errorf("port %d, which the demo needs for %s, is in use; stop the agent, demo or other program that listens on it", p.number, p.purpose)
		}
		if err := p.bind(); err != nil {
			return fmt.Errorf("cannot open port %d, which the demo needs for %s: %w", p.number, p.purpose, err)
		}
	}
	return nil
}

// bind opens the port and closes it again.
func (p port) bind() error {
	tcp, err := net.Listen("tcp", address(p.number))
	if err != nil {
		return err
	}
	defer tcp.Close()
	if !p.udp {
		return nil
	}
	udp, err := net.ListenPacket("udp", address(p.number))
	if err != nil {
		return err
	}
	return udp.Close()
}
