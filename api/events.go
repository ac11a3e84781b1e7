package api

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog/acl"
)

// fireEvent broadcasts a user event to all agents of a datacenter.
func fireEvent(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest(textMissingName)
	}
	payload, err := c.eventPayload()
	if err != nil {
		return nil, err
	}
	e := apitype.Event{Name: c.rest, Payload: payload, NodeFilter: c.value("node"), ServiceFilter: c.value("service"), TagFilter: c.value("tag")}
	if c.isRemote() {
		return c.h.Remote.FireEvent(c.r.Context(), c.writeOptions(), e)
	}
	return c.h.Events.Fire(e)
}

// eventPayload reads an event's payload from the request body. It returns nil for an empty body.
func (c *call) eventPayload() ([]byte, error) {
	payload, err := c.readBody(apitype.MaxEventSize)
	if errors.Is(err, errBodyTooLarge) {
		return nil, badRequestAs500("An event with a payload of %s bytes exceeds configured limit of %d bytes", c.bodySize(apitype.MaxEventSize), apitype.MaxEventSize)
	}
	if len(payload) == 0 {
		return nil, err
	}
	return payload, nil
}

// listEvents lists the user events that this agent has stored and that the caller may read. A
// blocking query waits until the newest of those events changes, so an event that the caller may
// not read does not wake the query.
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
		list := slices.DeleteFunc(slices.Clone(nonNilList(all)), func(e *apitype.Event) bool {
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

// eventIndex returns the X-Consul-Index of a list of events. The index is the XOR of the two halves
// of the newest event's ID, or 1 for an empty list. It only distinguishes lists: unlike a Raft
// index, it can decrease.
func eventIndex(list []*apitype.Event) uint64 {
	if len(list) == 0 {
		return 1
	}
	id, err := hex.DecodeString(strings.ReplaceAll(list[len(list)-1].ID, "-", ""))
	if err != nil || len(id) != 16 {
		return 1
	}
	return binary.BigEndian.Uint64(id[:8]) ^ binary.BigEndian.Uint64(id[8:])
}
