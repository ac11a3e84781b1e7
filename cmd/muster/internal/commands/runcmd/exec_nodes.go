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
	"sync/atomic"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/sys/errno"
)

// execNodes tracks the progress of a "muster exec" job on each node that has acknowledged the job.
type execNodes struct {
	cli.Streams
	verbose     bool
	terminal    bool
	client      *api.Client
	root        string          // KV prefix of the job
	seen        map[string]bool // keys already processed
	all         map[string]*execNode
	lastArrival time.Time // when a node last joined all; initially the start time
	// concurrency is the number of keys to read at a time.
	concurrency atomic.Int32
	// writeErr is the first error from writing the nodes' output to standard output.
	writeErr error
}

// execNode is the state of the job on one node.
type execNode struct {
	name        string // escaped for display
	line        []byte // buffered output that does not end in a newline yet
	lastContact time.Time
	ended       bool
	// exited is set once the node has reported an exit code. failed is set if that code is not
	// zero, if the node has stopped responding, or if the job was canceled before the node
	// finished.
	exited, failed bool
}

// follow prints the output of the nodes until all of them have finished and the -wait period for
// further nodes has passed. It then prints a summary.
func (r *execRunner) follow(streams cli.Streams, session *lockSession, root string) error {
	// printLine escapes control characters itself, and only if the output goes to a terminal.
	streams.Out = cli.Verbatim(streams.Out)
	nodes := &execNodes{Streams: streams, verbose: r.verbose, terminal: cli.IsTerminal(streams.Out), client: session.client,
		root: root, seen: map[string]bool{}, all: map[string]*execNode{}, lastArrival: time.Now()}
	nodes.concurrency.Store(cli.Concurrency)
	options := r.connection.QueryOptions().WithContext(session.ctx)
	for {
		options.WaitTime = nodes.wait(r.wait)
		if options.WaitTime <= 0 {
			return nodes.summarize()
		}
		index, err := nodes.poll(options)
		switch status, responded := errors.AsType[api.StatusError](err); {
		case errors.Is(nodes.writeErr, errno.BrokenPipe): // exit as if killed by SIGPIPE
			return cli.ExitStatus(exitBrokenPipe)
		case nodes.writeErr != nil:
			return fmt.Errorf("cannot write to standard output: %w", cli.Cause(nodes.writeErr))
		case session.ctx.Err() != nil:
			return nodes.abort(r.reason(session))
		case responded && status.Code < http.StatusInternalServerError:
			return fmt.Errorf("cannot read the output of the nodes: %w", err)
		case err != nil: // retry; an outage that lasts ends the session, and this loop
			backoff.Sleep(session.ctx, execRetry)
		}
		options.WaitIndex = index
	}
}

// reason returns the reason why the job was canceled, for use in messages.
func (r *execRunner) reason(session *lockSession) string {
	switch {
	case errors.Is(session.user.Err(), context.DeadlineExceeded):
		return fmt.Sprintf("timed out after %v", r.timeout)
	case session.user.Err() != nil:
		return "interrupted"
	}
	return context.Cause(session.ctx).Error()
}

// wait returns how long to wait for more output. A result of zero or less means that the job is
// over. forMoreNodes is how long to wait for further nodes after the latest new node has appeared.
// As a side effect, wait marks each node that has been silent for heartbeatTimeout as failed.
func (n *execNodes) wait(forMoreNodes time.Duration) time.Duration {
	now := time.Now()
	wait := n.lastArrival.Add(forMoreNodes).Sub(now)
	for _, node := range n.all {
		if node.ended {
			continue
		}
		left := node.lastContact.Add(heartbeatTimeout).Sub(now)
		if left <= 0 {
			n.end(node, fmt.Sprintf("no response for %v", heartbeatTimeout))
			continue
		}
		wait = max(wait, left)
	}
	return min(wait, heartbeatTimeout)
}

// poll processes the keys that nodes have written since the last call.
func (n *execNodes) poll(options *api.QueryOptions) (index uint64, err error) {
	keys, meta, err := n.client.KV().Keys(n.root, "", options)
	if err != nil {
		return 0, err
	}
	var others, exits []execKey
	for _, key := range keys {
		switch _, kind := n.split(key); {
		case n.seen[key]:
		case kind == "exit": // handled last, so that the node's output is printed first
			exits = append(exits, execKey{name: key, kind: kind})
		default:
			others = append(others, execKey{name: key, kind: kind})
		}
	}
	read := (&api.QueryOptions{AllowStale: options.AllowStale}).WithContext(options.Context())
	for group := range slices.Chunk(append(others, exits...), cli.Concurrency) {
		err := cli.ForEach(n.Streams, group, int(n.concurrency.Load()), func(_ cli.Streams, key *execKey) (err error) {
			if key.kind == "out" || key.kind == "exit" {
				key.pair, _, err = n.client.KV().Get(key.name, read)
			}
			if err != nil {
				n.concurrency.Store(1) // or each group would reach the agent's limit again
			}
			return err
		})
		if err != nil {
			return 0, err
		}
		for _, key := range group {
			n.handle(key)
		}
		clear(group) // frees the output
	}
	return meta.LastIndex, nil
}

// execKey is a key that a node has written. kind is as for [execNodes.split]. pair is nil if the key
// has no value of interest, or no longer exists.
type execKey struct {
	name, kind string
	pair       *api.KVPair
}

// handle prints or records what a node has reported with key.
func (n *execNodes) handle(key execKey) {
	n.seen[key.name] = true
	switch key.kind {
	case "ack":
		if node := n.node(key.name); n.verbose {
			fmt.Fprintf(n.Err, "%s started.\n", node.name)
		}
	case "out":
		if key.pair != nil {
			n.print(n.node(key.name), key.pair.Value)
		}
	case "exit":
		node, fault := n.node(key.name), ""
		switch {
		case key.pair == nil || string(key.pair.Value) == "0":
		case string(key.pair.Value) == "-1":
			fault = "the command was terminated by a signal"
		default:
			fault = "the command failed with exit code " + cli.Printable(string(key.pair.Value))
		}
		node.exited = true
		n.end(node, fault)
	}
}

// split returns the node name in a key and the key's kind: ack, out or exit.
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

// node returns the node that wrote key, which it adds to n.all if necessary, and sets the node's
// lastContact to the current time.
func (n *execNodes) node(key string) *execNode {
	name, _ := n.split(key)
	node := n.all[name]
	if node == nil {
		node = &execNode{name: cli.Printable(name)}
		n.all[name] = node
		n.lastArrival = time.Now()
	}
	node.lastContact = time.Now()
	return node
}

// print appends text to the node's buffered output, and prints the lines that are now complete.
func (n *execNodes) print(node *execNode, text []byte) {
	out := bufio.NewWriter(n.Out)
	defer func() { n.writeErr = cmp.Or(n.writeErr, out.Flush()) }()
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

// printLine prints one line of a node's output, prefixed with the node's name. On a terminal it
// escapes control characters, which could otherwise alter the lines of other nodes.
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

// end marks a node as finished. If fault is not empty, end prints it and marks the node as failed.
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
		fmt.Fprintf(n.Err, "%s finished.\n", node.name)
	}
}

// abort marks all unfinished nodes as failed for the reason why, and returns the result of the job.
func (n *execNodes) abort(why string) error {
	for _, name := range slices.Sorted(maps.Keys(n.all)) {
		if node := n.all[name]; !node.ended {
			n.end(node, "the command was canceled: "+why)
		}
	}
	if len(n.all) == 0 {
		return errors.New("no node started the command: " + why)
	}
	return n.summarize()
}

// summarize prints the node counts and returns the result of the job.
func (n *execNodes) summarize() error {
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
		return errors.New("no node ran the command: agents need disable_remote_exec = false, must match -node, -service and -tag, and need an agent token with write access to -prefix; see the agent logs")
	case failed:
		return cli.ExitStatus(exitChildFailed)
	}
	return nil
}
