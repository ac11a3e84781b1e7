package runcmd

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// execNodes are the nodes that have taken a command.
type execNodes struct {
	cli.Streams
	verbose  bool
	terminal bool
	client   *api.Client
	root     string          // of the keys
	seen     map[string]bool // the keys
	all      map[string]*execNode
	began    time.Time // when the last of them was new
	// unread is why their output cannot be printed, if it cannot.
	unread error
}

// execNode is one of them.
type execNode struct {
	name  string // as it is printed
	line  []byte // that has no end yet
	heard time.Time
	ended bool
	// exited is whether it has told how the command ended, and failed whether that, or what
	// became of the node, is a failure.
	exited, failed bool
}

// follow passes on what nodes answer until all have ended and no other can be expected, and tells
// how many there were.
func (r *execRunner) follow(streams cli.Streams, session *lockSession, root string) error {
	nodes := &execNodes{Streams: streams, verbose: r.verbose, terminal: cli.IsTerminal(streams.Out), client: session.client,
		root: root, seen: map[string]bool{}, all: map[string]*execNode{}, began: time.Now()}
	options := r.connection.QueryOptions().WithContext(session.ctx)
	for {
		if options.WaitTime = nodes.wait(r.wait); options.WaitTime <= 0 {
			return nodes.sum()
		}
		index, err := nodes.look(options)
		var status api.StatusError
		switch {
		case errors.Is(nodes.unread, syscall.EPIPE): // as other commands end then
			return cli.ExitStatus(exitUnread)
		case nodes.unread != nil:
			return fmt.Errorf("cannot write to standard output: %w", cli.Cause(nodes.unread))
		case session.ctx.Err() != nil:
			return nodes.giveUp(r.reason(session))
		case errors.As(err, &status) && status.Code < http.StatusInternalServerError:
			return fmt.Errorf("cannot read what the nodes answer: %w", err)
		case err != nil: // the session ends if this lasts
			select {
			case <-time.After(execRetry):
			case <-session.ctx.Done():
			}
		}
		options.WaitIndex = index
	}
}

// reason says why the command is ended before all nodes are done.
func (r *execRunner) reason(session *lockSession) string {
	switch {
	case errors.Is(session.user.Err(), context.DeadlineExceeded):
		return fmt.Sprintf("it takes longer than %v", r.timeout)
	case session.user.Err() != nil:
		return "interrupted"
	}
	return context.Cause(session.ctx).Error()
}

// wait is how long the next answer can be waited for. Without one there will be none after it.
func (n *execNodes) wait(others time.Duration) time.Duration {
	now := time.Now()
	wait := n.began.Add(others).Sub(now)
	for _, node := range n.all {
		if node.ended {
			continue
		}
		left := node.heard.Add(execSilence).Sub(now)
		if left <= 0 {
			n.end(node, fmt.Sprintf("nothing was heard of it for %v", execSilence))
			continue
		}
		wait = max(wait, left)
	}
	return min(wait, execSilence)
}

// look reads what nodes have answered since the last time.
func (n *execNodes) look(options *api.QueryOptions) (index uint64, err error) {
	keys, meta, err := n.client.KV().Keys(n.root, "", options)
	if err != nil {
		return 0, err
	}
	read := (&api.QueryOptions{AllowStale: options.AllowStale}).WithContext(options.Context())
	var exits []string
	for _, key := range keys {
		if n.seen[key] {
			continue
		}
		_, kind := n.split(key)
		switch kind {
		case "exit": // after the output, which may be as new
			exits = append(exits, key)
			continue
		case "out":
			pair, _, err := n.client.KV().Get(key, read)
			if err != nil {
				return 0, err
			}
			if pair != nil {
				n.print(n.node(key), pair.Value)
			}
		case "ack":
			if node := n.node(key); n.verbose {
				fmt.Fprintf(n.Err, "%s begins.\n", node.name)
			}
		}
		n.seen[key] = true
	}
	for _, key := range exits {
		pair, _, err := n.client.KV().Get(key, read)
		if err != nil {
			return 0, err
		}
		n.seen[key] = true
		node, fault := n.node(key), ""
		switch {
		case pair == nil || string(pair.Value) == "0":
		case string(pair.Value) == "-1":
			fault = "the command was ended by a signal"
		default:
			fault = "the command failed with exit code " + cli.Printable(string(pair.Value))
		}
		node.exited = true
		n.end(node, fault)
	}
	return meta.LastIndex, nil
}

// split returns the node that a key is of, and the kind of the answer: ack, out or exit.
func (n *execNodes) split(key string) (name, kind string) {
	rest := strings.TrimPrefix(key, n.root)
	if at := strings.LastIndex(rest, "/out/"); at >= 0 {
		return rest[:at], "out"
	}
	at := strings.LastIndexByte(rest, '/')
	if at < 0 {
		return "", ""
	}
	return rest[:at], rest[at+1:]
}

// node returns the node that a new key is of, and notes that it was heard.
func (n *execNodes) node(key string) *execNode {
	name, _ := n.split(key)
	node := n.all[name]
	if node == nil {
		node = &execNode{name: cli.Printable(name)}
		n.all[name] = node
		n.began = time.Now()
	}
	node.heard = time.Now()
	return node
}

// print prints the lines that have come to their end.
func (n *execNodes) print(node *execNode, text []byte) {
	out := bufio.NewWriter(n.Out)
	defer func() { n.unread = cmp.Or(n.unread, out.Flush()) }()
	node.line = append(node.line, text...)
	for {
		end := bytes.IndexByte(node.line, '\n')
		next := end + 1
		if end < 0 || end > maxExecLine {
			end, next = maxExecLine, maxExecLine
		}
		if end > len(node.line) {
			return
		}
		n.printLine(out, node, node.line[:end])
		node.line = node.line[next:]
	}
}

// printLine prints one line. At a terminal, what would move its cursor or change its colours is
// shown instead: the next line is of somebody else.
func (n *execNodes) printLine(out io.Writer, node *execNode, line []byte) {
	text := string(line)
	if n.terminal {
		parts := strings.Split(strings.TrimSuffix(text, "\r"), "\t")
		for i, part := range parts {
			parts[i] = cli.Printable(part)
		}
		text = strings.Join(parts, "\t")
	}
	fmt.Fprintf(out, "%s: %s\n", node.name, text)
}

// end notes that a node is done, and why it counts as failed if it does.
func (n *execNodes) end(node *execNode, fault string) {
	if len(node.line) > 0 {
		n.printLine(n.Out, node, node.line)
		node.line = nil
	}
	node.ended, node.failed = true, fault != ""
	switch {
	case fault != "":
		fmt.Fprintf(n.Err, "%s: %s\n", node.name, fault)
	case n.verbose:
		fmt.Fprintf(n.Err, "%s is done.\n", node.name)
	}
}

// giveUp ends all nodes that are not done.
func (n *execNodes) giveUp(why string) error {
	for _, name := range slices.Sorted(maps.Keys(n.all)) {
		if node := n.all[name]; !node.ended {
			n.end(node, "the command is ended before it is done: "+why)
		}
	}
	if len(n.all) == 0 {
		return errors.New("no node has begun with the command: " + why)
	}
	return n.sum()
}

// sum tells how many nodes there were.
func (n *execNodes) sum() error {
	exited, failed := 0, false
	for _, node := range n.all {
		if node.exited {
			exited++
		}
		failed = failed || node.failed
	}
	fmt.Fprintf(n.Out, "%d / %d node(s) completed / acknowledged\n", exited, len(n.all))
	switch {
	case len(n.all) == 0:
		return errors.New("no node ran the command: agents do if they have disable_remote_exec = false, -node, -service and -tag fit them, and their agent token may write the keys; their logs say which of it is missing")
	case failed:
		return cli.ExitStatus(exitChildFailed)
	}
	return nil
}
