package api

import (
	"time"

	"github.com/muster-sd/muster/health"
)

// Drain describes a drain of a node or, with Service and ServiceID, of one instance.
type Drain struct {
	Node               string
	Service, ServiceID string `json:",omitempty"`
	Reason             string
	Time               time.Time
	Origin             ChangeOrigin
}

// DescribeDrain returns a drain as responses show it.
func DescribeDrain(d *health.Drain) Drain {
	return Drain{d.Target.Node, d.Target.Service, d.Target.ServiceID, d.Reason, time.UnixMilli(d.At).UTC(), ChangeOrigin(d.By)}
}

type listedDrain struct {
	Drain
	Registered bool
}

type drainEffect struct {
	Node               string
	Service, ServiceID string `json:",omitempty"`
	Changed            bool
	Services           []health.DrainedService
}

func listDrains(c *call) (any, error) {
	o, err := c.readOptions()
	if err != nil {
		return nil, err
	}
	drains, meta, err := read[[]health.DrainStatus](c, o, &health.Drains{})
	if err != nil {
		return nil, err
	}
	c.setMeta(meta, true)
	return lazily(drains, func(s health.DrainStatus) listedDrain { return listedDrain{DescribeDrain(s.Drain), s.Registered} }, nil), nil
}

func (c *call) decodeDrain() (*health.SetDrain, error) {
	var body struct {
		Node, Service, ServiceID, Reason string
		Force                            bool
	}
	if err := c.decodeObject(&body); err != nil {
		return nil, err
	}
	cmd := &health.SetDrain{Target: health.DrainTarget{Node: body.Node, Service: body.Service, ServiceID: body.ServiceID}, Reason: body.Reason, Force: body.Force}
	return cmd, byAgent(cmd.Check())
}

func putDrain(c *call) (any, error) {
	cmd, err := c.decodeDrain()
	if err != nil {
		return nil, err
	}
	return c.changeDrain(cmd.Target, cmd)
}

func previewDrain(c *call) (any, error) {
	o, err := c.readNow()
	if err != nil {
		return nil, err
	}
	cmd, err := c.decodeDrain()
	if err != nil {
		return nil, err
	}
	effect, _, err := read[*health.DrainEffect](c, o, &health.DrainPreview{Command: *cmd})
	return showDrainEffect(effect, err)
}

func deleteDrain(c *call) (any, error) {
	for _, name := range []string{"node", "service", "id"} {
		if c.has(name) && c.value(name) == "" { // an unset variable must not select a whole node
			return nil, badRequest("Invalid drain: the parameter %s is empty", name)
		}
	}
	target := health.DrainTarget{Node: c.value("node"), Service: c.value("service"), ServiceID: c.value("id")}
	if err := target.Check(); err != nil {
		return nil, byAgent(err)
	}
	return c.changeDrain(target, &health.DeleteDrain{Target: target})
}

func (c *call) changeDrain(target health.DrainTarget, cmd any) (any, error) {
	if c.h.DrainEffect == nil {
		return unimplemented(c)
	}
	var effect *health.DrainEffect
	result, err := c.apply(c.datacenter(), cmd)
	if err == nil {
		effect, err = c.h.DrainEffect(result)
	}
	if err == nil {
		target = effect.Target
	}
	c.auditObjects(onNode(target.Node, target.ServiceID))
	return showDrainEffect(effect, err)
}

func showDrainEffect(e *health.DrainEffect, err error) (any, error) {
	if err != nil {
		return nil, byAgent(err)
	}
	return &drainEffect{e.Target.Node, e.Target.Service, e.Target.ServiceID, e.Changed, append([]health.DrainedService{}, e.Services...)}, nil
}
