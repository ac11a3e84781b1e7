// Package dockertest simulates the parts of Docker's engine that service discovery reads.
package dockertest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/health/check"
)

const (
	// Secret is a password in the environment of every simulated container. Tests use it to verify
	// that the agent does not log it.
	Secret = "a-secret-password"
	// network is the name of the only Docker network, to which all containers are connected.
	network = "apps_default"
	// streamBuffer is the number of events that are buffered for a subscriber. Further events are
	// dropped.
	streamBuffer = 4096
)

type object = map[string]any

// Engine is a fake Docker engine, whose methods identify containers by name. The zero value is an
// engine without containers. It is safe for concurrent use.
type Engine struct {
	// Lose reports whether to drop the next event. It may be nil.
	Lose func() bool
	// Podman makes the engine identify itself as Podman, and send Podman's events: "kill" names no
	// signal, a stop sends nothing before "die", and "remove" replaces "destroy".
	Podman bool

	mu           sync.Mutex
	byName, byID map[string]*container
	created      int
	streams      []chan []byte
	stops        []pastEvent // the events "kill" and "stop"
}

type pastEvent struct {
	at   time.Time
	line []byte
}

type container struct {
	id, name, status, health string
	policy, startError       string
	labels                   map[string]string
	address                  netip.Addr
	started                  time.Time
	exitCode                 int
	stopping                 bool
}

// Create adds a container that exposes port 8080. Each label is KEY=VALUE.
func (e *Engine) Create(name string, labels ...string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.created == 0 {
		e.byName, e.byID = map[string]*container{}, map[string]*container{}
	}
	e.created++
	c := &container{id: fmt.Sprintf("%012x%052x", e.created, 0), name: name, status: "created", labels: map[string]string{}}
	for _, label := range labels {
		key, value, _ := strings.Cut(label, "=")
		c.labels[key] = value
	}
	e.byName[name], e.byID[c.id] = c, c
}

// Start runs a container at an address in a /24 subnet.
func (e *Engine) Start(name, address string) {
	e.change(name, func(c *container) {
		e.emitNetwork(c, "connect")
		c.status, c.address, c.started, c.exitCode, c.stopping = "running", netip.MustParseAddr(address), time.Now(), 0, false
		c.startError = ""
		e.emit(c, "start", nil)
	})
}

// FailStart simulates a failed start of a container that is not running. The container's status and
// start time do not change.
func (e *Engine) FailStart(name, reason string) {
	e.change(name, func(c *container) {
		c.exitCode, c.startError = cmp.Or(c.exitCode, 128), reason
		e.emitNetwork(c, "connect")
		e.emitNetwork(c, "disconnect")
	})
}

// SetRestartPolicy sets the restart policy that inspections of a container report. The fake engine
// never restarts a container by itself.
func (e *Engine) SetRestartPolicy(name, policy string) {
	e.change(name, func(c *container) { c.policy = policy })
}

// Stop sends a container the stop signal, as "docker stop" does first. The container keeps running
// until [Engine.Exit] is called.
func (e *Engine) Stop(name string) {
	e.change(name, func(c *container) {
		if !e.Podman {
			c.stopping = true
			e.emit(c, "kill", map[string]string{"signal": "15"})
		}
	})
}

// Reload sends a container SIGHUP, which it survives.
func (e *Engine) Reload(name string) {
	e.change(name, func(c *container) {
		if e.Podman {
			e.emit(c, "kill", nil)
		} else {
			e.emit(c, "kill", map[string]string{"signal": "1"})
		}
	})
}

// Exit ends a container's process.
func (e *Engine) Exit(name string, code int) {
	e.change(name, func(c *container) {
		c.status, c.address, c.exitCode = "exited", netip.Addr{}, code
		e.emitNetwork(c, "disconnect")
		if c.stopping {
			e.emit(c, "stop", nil)
		}
		e.emit(c, "die", map[string]string{"exitCode": strconv.Itoa(code)})
	})
}

// SetHealth sets the result of a container's HEALTHCHECK.
func (e *Engine) SetHealth(name, status string) {
	e.change(name, func(c *container) {
		c.health = status
		e.emit(c, "health_status: "+status, nil)
	})
}

// Rename gives a container an unused name.
func (e *Engine) Rename(name, to string) {
	e.change(name, func(c *container) {
		delete(e.byName, name)
		c.name, e.byName[to] = to, c
		e.emit(c, "rename", nil)
	})
}

// Remove deletes a container.
func (e *Engine) Remove(name string) {
	e.change(name, func(c *container) {
		delete(e.byName, name)
		delete(e.byID, c.id)
		if e.Podman {
			e.emit(c, "remove", nil)
		} else {
			e.emit(c, "destroy", nil)
		}
	})
}

// LiveRestore simulates a restart of Docker with live-restore, during which the containers keep
// running. It ends the event streams, and resets each HEALTHCHECK result to "starting".
func (e *Engine) LiveRestore() {
	e.mu.Lock()
	for _, c := range e.byID {
		if c.status == "running" && c.health != "" {
			c.health = "starting"
		}
	}
	e.mu.Unlock()
	e.EndStreams()
}

// EndStreams ends the current event streams.
func (e *Engine) EndStreams() {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, stream := range e.streams {
		close(stream)
	}
	e.streams = nil
}

func (e *Engine) change(name string, do func(*container)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	do(e.byName[name])
}

func (e *Engine) emit(c *container, action string, more map[string]string) {
	attributes := maps.Clone(c.labels)
	maps.Copy(attributes, more)
	e.publish("container", action, c.id, attributes)
}

func (e *Engine) emitNetwork(c *container, action string) {
	e.publish("network", action, network, map[string]string{"container": c.id, "name": network})
}

func (e *Engine) publish(kind, action, id string, attributes map[string]string) {
	if e.Lose != nil && e.Lose() {
		return
	}
	line := encode(object{"Type": kind, "Action": action, "timeNano": time.Now().UnixNano(), "Actor": object{"ID": id, "Attributes": attributes}})
	if action == "kill" || action == "stop" {
		e.stops = append(e.stops, pastEvent{time.Now(), line})
	}
	for _, stream := range e.streams {
		select {
		case stream <- line:
		default:
		}
	}
}

// Get returns the response to a Docker API request for path, without using the network.
func (e *Engine) Get(ctx context.Context, path string) (io.ReadCloser, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	path, rawQuery, _ := strings.Cut(path, "?")
	query, _ := url.ParseQuery(rawQuery)
	var response any
	switch c := e.byID[strings.TrimSuffix(strings.TrimPrefix(path, "/containers/"), "/json")]; {
	case path == "/events" && query.Has("until"):
		since, _ := strconv.ParseInt(query.Get("since"), 10, 64)
		var lines bytes.Buffer
		for _, stop := range e.stops {
			if stop.at.Unix() >= since {
				lines.Write(stop.line)
			}
		}
		return io.NopCloser(&lines), nil
	case path == "/events":
		lines := make(chan []byte, streamBuffer)
		e.streams = append(e.streams, lines)
		return io.NopCloser(&stream{done: ctx.Done(), lines: lines}), nil
	case path == "/_ping":
	case path == "/containers/json":
		all := []object{}
		for _, c := range e.byID {
			all = append(all, c.summary())
		}
		response = all
	case c != nil:
		response = c.inspection()
	default:
		return nil, check.ErrDockerNotFound
	}
	return io.NopCloser(bytes.NewReader(encode(response))), nil
}

// IsPodman returns the field Podman.
func (e *Engine) IsPodman() bool { return e.Podman }

// ServeHTTP serves the Docker API over HTTP. Like a read-only proxy, it rejects all methods but
// GET.
func (e *Engine) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodGet {
		http.Error(w, "read-only", http.StatusForbidden)
		return
	}
	body, err := e.Get(r.Context(), r.URL.RequestURI())
	if err != nil {
		http.Error(w, `{"message": "not found"}`, http.StatusNotFound)
		return
	}
	if r.URL.Path != "/events" {
		io.Copy(w, body)
		return
	}
	for buffer := make([]byte, 4096); err == nil; {
		http.NewResponseController(w).Flush()
		var n int
		n, err = body.Read(buffer)
		w.Write(buffer[:n])
	}
}

func (c *container) networks() object {
	return object{"Networks": object{network: object{"IPAddress": c.address, "IPPrefixLen": 24, "Gateway": ""}}}
}

func (c *container) summary() object {
	status := "Up 2 hours"
	if c.health != "" {
		status += " (" + strings.Replace(c.health, "starting", "health: starting", 1) + ")"
	}
	return object{
		"Id": c.id, "Names": []string{"/" + c.name}, "State": c.status, "Status": status,
		"Labels": c.labels, "NetworkSettings": c.networks(), "Mounts": filler(1500),
	}
}

func (c *container) inspection() object {
	return object{
		"Id": c.id, "Name": "/" + c.name, "NetworkSettings": c.networks(), "Mounts": filler(7000),
		"State": object{
			"Status": c.status, "ExitCode": c.exitCode, "Error": c.startError, "StartedAt": c.started,
			"Health": object{"Status": c.health},
		},
		"HostConfig": object{"RestartPolicy": object{"Name": c.policy}},
		"Config":     object{"Labels": c.labels, "ExposedPorts": object{"8080/tcp": object{}}, "Env": []string{"PASSWORD=" + Secret}},
	}
}

// filler returns about size bytes of dummy values, which make a response as large as that of a real
// Docker engine.
func filler(size int) []string {
	const item = "the value of an unused field"
	return slices.Repeat([]string{item}, size/len(item))
}

func encode(v any) []byte {
	text, _ := json.Marshal(v) // these types always encode
	return append(text, '\n')
}

// stream is the response body of a subscription to events.
type stream struct {
	done  <-chan struct{}
	lines <-chan []byte
	rest  []byte
}

func (s *stream) Read(p []byte) (int, error) {
	if len(s.rest) == 0 {
		select {
		case s.rest = <-s.lines:
		case <-s.done:
		}
	}
	if len(s.rest) == 0 {
		return 0, io.EOF
	}
	n := copy(p, s.rest)
	s.rest = s.rest[n:]
	return n, nil
}
