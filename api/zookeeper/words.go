package zookeeper

import (
	"fmt"
	"net"
	"strings"
)

const (
	wordBytes = 4
	// version is the ZooKeeper version that the server reports. Clients such as kazoo decide by
	// this version which features they can use.
	version = "3.8.0-muster"
	// notServing is ZooKeeper's response while it cannot serve. Monitoring tools match this exact
	// text.
	notServing = "This ZooKeeper instance is not currently serving requests\n"
)

// fourLetterWord returns the response to one of ZooKeeper's four-letter commands, such as "ruok".
// word holds the first four bytes of a connection, and ok is false unless they are all lowercase
// letters. A command cannot be mistaken for a frame, because any four letters would be a frame
// length over 1 GiB.
//
// The commands are unauthenticated, so the responses reveal no paths, clients or environment
// variables.
func (c *conn) fourLetterWord(word string) (response string, ok bool) {
	if strings.ContainsFunc(word, func(r rune) bool { return r < 'a' || r > 'z' }) {
		return "", false
	}
	s := c.server
	switch word {
	case "ruok":
		return "imok", true
	case "isro":
		if s.config.Store.Mode() == "" {
			return "null", true
		}
		return "rw", true
	case "envi":
		return "Environment:\nzookeeper.version=" + s.fullVersion() + "\n", true
	case "conf":
		_, port, _ := net.SplitHostPort(c.socket.LocalAddr().String())
		return fmt.Sprintf("clientPort=%s\nminSessionTimeout=%d\nmaxSessionTimeout=%d\n",
			port, s.config.MinSessionTimeout.Milliseconds(), s.config.MaxSessionTimeout.Milliseconds()), true
	case "srvr", "stat", "mntr":
		return s.report(word), true
	}
	return word + " is not supported; use ruok, srvr, stat, mntr, conf, isro or envi\n", true
}

func (s *Server) fullVersion() string {
	return version + ", built on " + s.config.Built.UTC().Format("01/02/2006 15:04 MST")
}

// report returns the server's statistics in the format of srvr, stat or mntr.
func (s *Server) report(word string) string {
	mode := s.config.Store.Mode()
	if mode == "" {
		return notServing
	}
	tree, _ := s.hub.current()
	status, _ := tree.Status(nil)
	l, received := s.counters.currentLatency(), s.counters.received.Load()
	least, mean, most := int64(l.minimum), fmt.Sprintf("%.4f", l.mean()), int64(l.maximum)

	var b strings.Builder
	line := func(label, metric string, value any) {
		switch {
		case word == "mntr" && metric != "":
			fmt.Fprintf(&b, "%s\t%v\n", metric, value)
		case word != "mntr" && label != "":
			fmt.Fprintf(&b, "%s: %v\n", label, value)
		}
	}
	line("Zookeeper version", "zk_version", s.fullVersion())
	if word == "stat" {
		b.WriteString("Clients:\n\n")
	}
	line("Latency min/avg/max", "", fmt.Sprintf("%d/%s/%d", least, mean, most))
	line("", "zk_min_latency", least)
	line("", "zk_avg_latency", mean)
	line("", "zk_max_latency", most)
	line("Received", "zk_packets_received", received)
	line("Sent", "zk_packets_sent", l.requests+s.counters.notifications.Load())
	line("Connections", "zk_num_alive_connections", s.counters.connections.Load())
	line("Outstanding", "zk_outstanding_requests", received-l.requests)
	line("Zxid", "", fmt.Sprintf("%#x", status.Zxid))
	line("Mode", "zk_server_state", mode)
	line("Node count", "zk_znode_count", status.Nodes)
	if mode == "leader" {
		line("", "zk_followers", s.config.Store.Followers())
		line("", "zk_synced_followers", s.config.Store.Followers())
	}
	line("", "zk_watch_count", s.hub.watchCount())
	line("", "zk_ephemerals_count", status.Ephemerals)
	line("", "zk_global_sessions", status.Sessions)
	line("", "zk_approximate_data_size", status.Bytes)
	return b.String()
}
