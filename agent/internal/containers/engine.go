package containers

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"net/url"
	"strings"
	"time"
)

// Engine reads from Docker's API. The error for an unknown object matches [check.ErrDockerNotFound].
type Engine interface {
	Get(ctx context.Context, path string) (io.ReadCloser, error)
	Close()
}

// eventFilter omits the frequent events of HEALTHCHECK commands. It names no label, because network events have none.
const eventFilter = `{"type":["container","network"],"event":["start","kill","stop","die","destroy",` +
	`"pause","unpause","rename","health_status","connect","disconnect"]}`

type event struct {
	Type, Action string
	TimeNano     int64
	Actor        struct {
		ID string
		// Attributes include the labels of a container.
		Attributes map[string]string
	}
}

// summary is an item of the listing.
type summary struct {
	ID              string
	Names           []string
	State           string
	Status          string // such as "Up 2 hours (healthy)"
	Labels          map[string]string
	NetworkSettings struct{ Networks map[string]attachment }
}

// inspection is the engine's description of a container.
type inspection struct {
	Name  string
	State struct {
		Status    string
		ExitCode  int
		OOMKilled bool
		Error     string // why the latest start has failed
		StartedAt time.Time
		Health    struct{ Status string }
	}
	Config struct {
		Labels       map[string]string
		ExposedPorts map[string]struct{}
		StopSignal   string
		StopTimeout  *int // in seconds; negative for none
	}
	HostConfig struct {
		NetworkMode   string
		RestartPolicy struct{ Name string }
	}
	NetworkSettings struct {
		Ports    map[string][]binding
		Networks map[string]attachment
	}
}

// attachment is a container's place on a network. The addresses are invalid unless the container runs.
type attachment struct {
	IPAddress, Gateway netip.Addr
	IPPrefixLen        int

	released bool // an event has reported its end
}

// binding is a published port.
type binding struct{ HostIP, HostPort string }

var errTimeout = fmt.Errorf("Docker API: no response within %v", requestTimeout)

// subscribe opens the event stream, which lasts until ctx is done.
func subscribe(ctx context.Context, engine Engine) (io.ReadCloser, error) {
	return engine.Get(ctx, "/events?filters="+url.QueryEscape(eventFilter))
}

// readEvents passes on the events of a stream, and returns why it has ended.
func readEvents(stream io.Reader, handle func(event)) error {
	lines := bufio.NewScanner(stream)
	lines.Buffer(nil, maxObjectBytes)
	for lines.Scan() {
		var e event
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			return fmt.Errorf("Docker API: invalid event: %w", err)
		}
		handle(e)
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return fmt.Errorf("Docker API: an event exceeds the limit of %d bytes", maxObjectBytes)
	}
	return fmt.Errorf("Docker API: the event stream has ended: %w", cmp.Or(lines.Err(), io.EOF))
}

func list(ctx context.Context, engine Engine) ([]summary, error) {
	var all []summary
	err := get(ctx, engine, "/containers/json?all=1", maxListingBytes, &all)
	return all, err
}

func inspect(ctx context.Context, engine Engine, id string) (inspection, error) {
	var in inspection
	err := get(ctx, engine, "/containers/"+url.PathEscape(id)+"/json", maxObjectBytes, &in)
	in.Name = strings.TrimPrefix(in.Name, "/")
	maps.DeleteFunc(in.Config.Labels, func(key, _ string) bool {
		return !isOwnLabel(key) && key != composeProject && key != composeOneOff
	})
	return in, err
}

func get(ctx context.Context, engine Engine, path string, limit int, into any) error {
	ctx, cancel := context.WithTimeoutCause(ctx, requestTimeout, errTimeout)
	defer cancel()
	body, err := engine.Get(ctx, path)
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	defer body.Close()
	text, err := io.ReadAll(io.LimitReader(body, int64(limit)+1))
	if len(text) > limit {
		return fmt.Errorf("Docker API: the response to %s exceeds the limit of %d bytes", path, limit)
	}
	if err == nil {
		err = json.Unmarshal(text, into)
	}
	if err != nil {
		return fmt.Errorf("Docker API: cannot read the response to %s: %w", path, err)
	}
	return nil
}
