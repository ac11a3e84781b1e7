package api

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/muster-sd/muster/catalog/acl"
)

// Events are what people tell all agents at once.
type Events interface {
	// Fire tells an event to all agents and returns it with its ID.
	Fire(e Event) (*Event, error)
	// Events lists those that this agent was told and that are meant for it, oldest
	// first, and returns a channel that is closed when the next one is there. Nobody may
	// write to the list.
	Events() (list []*Event, next <-chan struct{})
}

// Event is what somebody told all agents.
type Event struct {
	ID      string // a UUID
	Name    string
	Payload []byte
	// The filters are regular expressions that say which agents the event is meant for:
	// by their node, and by a service registered there and its tags. Empty means all.
	NodeFilter    string
	ServiceFilter string
	TagFilter     string
	Version       int
	// LTime is the time of gossip's clock. It is zero where the event was only sent.
	LTime uint64
}

// requireEvents serves an endpoint of events.
func requireEvents(serve handler) handler {
	return func(c *call) (any, error) {
		if c.h.Events == nil {
			return unimplemented(c)
		}
		return serve(c)
	}
}

// fireEvent tells all agents an event.
func fireEvent(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest(textMissingName)
	}
	if c.isRemote() && c.h.Remote == nil {
		return nil, c.checkDatacenter()
	}
	payload, err := c.eventPayload()
	if err != nil {
		return nil, err
	}
	e := Event{Name: c.rest, Payload: payload, NodeFilter: c.value("node"), ServiceFilter: c.value("service"), TagFilter: c.value("tag")}
	if c.isRemote() {
		return c.h.Remote.FireEvent(c.r.Context(), c.writeOptions(), e)
	}
	return c.h.Events.Fire(e)
}

// eventPayload reads the payload of an event. An empty one is nil.
func (c *call) eventPayload() ([]byte, error) {
	payload, err := c.readBody(MaxEventSize)
	if errors.Is(err, errBodyTooLarge) {
		return nil, badRequestAs500("An event with a payload of %s bytes exceeds configured limit of %d bytes", c.bodySize(MaxEventSize), MaxEventSize)
	}
	if len(payload) == 0 {
		return nil, err
	}
	return payload, nil
}

// listEvents lists the events that this agent keeps and that may be seen. It waits while
// the newest of them is the one that the client knows: what is hidden wakes nobody.
func listEvents(c *call) (any, error) {
	o, err := c.readOptions()
	if err != nil {
		return nil, err
	}
	timer := time.NewTimer(o.Wait)
	defer timer.Stop()
	for last := o.Index == 0; ; {
		all, next := c.h.Events.Events()
		reader, err := c.viewer()
		if err != nil {
			return nil, err
		}
		name, named := c.value("name"), c.value("name") != ""
		list := slices.DeleteFunc(slices.Clone(nonNilList(all)), func(e *Event) bool {
			return (named && e.Name != name) || !reader.canRead(acl.Event, e.Name)
		})
		if index := eventIndex(list); last || index != o.Index {
			c.w.Header().Set("X-Consul-Index", strconv.FormatUint(index, 10))
			c.reportFiltered(reader.filtered)
			return list, nil
		}
		select {
		case <-next:
		case <-timer.C:
			last = true
		case <-c.h.draining.Done():
			last = true
		case <-c.r.Context().Done():
			return nil, c.r.Context().Err()
		}
	}
}

// eventIndex is the number that clients know a list of events by: the halves of the newest
// one's ID, put together by XOR. It tells lists apart, and grows or falls.
func eventIndex(list []*Event) uint64 {
	if len(list) == 0 {
		return 1
	}
	id, err := hex.DecodeString(strings.ReplaceAll(list[len(list)-1].ID, "-", ""))
	if err != nil || len(id) != 16 {
		return 1
	}
	return binary.BigEndian.Uint64(id[:8]) ^ binary.BigEndian.Uint64(id[8:])
}
