package api

import (
	"encoding/json"
	"time"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health/migration"
	"github.com/muster-sd/muster/internal/mvcc"
)

// migrationStatus is the response of GET /v1/operator/migration.
type migrationStatus struct {
	State      migration.Phase
	HandedOver []string
	LastPass   *time.Time
}

func getMigration(c *call) (any, error) {
	contents, err := c.readMigration(&migration.Export{})
	if err != nil {
		return nil, err
	}
	status := &contents.Status
	// Ask the leader for the status, because only the leader knows about copy passes that changed
	// nothing.
	if status.Phase == migration.Copying {
		if status, err = c.applyMigration(&migration.Heartbeat{}); err != nil {
			return nil, err
		}
	}
	out := migrationStatus{State: status.Phase, HandedOver: status.Prefixes()}
	if status.LastPass != 0 {
		out.LastPass = new(time.UnixMilli(status.LastPass).UTC())
	}
	return out, nil
}

func stepMigration(c *call) (any, error) {
	var step migration.Step
	if err := c.decode(&step); err != nil {
		return nil, err
	}
	return c.applyMigration(&step)
}

func migrationHeartbeat(c *call) (any, error) {
	_, err := c.applyMigration(&migration.Heartbeat{Record: true})
	return true, err
}

func exportMigration(c *call) (any, error) {
	if err := c.may(acl.Write, aclResource, operatorResource); err != nil {
		return nil, err
	}
	contents, err := c.readMigration(&migration.Export{Objects: c.enabled("objects"), Catalog: c.enabled("catalog")})
	if err != nil {
		return nil, err
	}
	out := *contents
	out.MaxValueSize = c.h.Config.MaxValueSize
	text, err := migration.Marshal(&out)
	return json.RawMessage(text), err
}

func importMigration(c *call) (any, error) {
	if err := c.may(acl.Write, aclResource, operatorResource); err != nil {
		return nil, err
	}
	// The body limit must admit one object of the maximum size, even after JSON escaping or Base64
	// encoding has made the object larger.
	limit := c.h.Config.MaxValueSize
	text, err := c.readLimited(2*(maxBody+limit), "limits.kv_max_value_size")
	if err != nil {
		return nil, err
	}
	var batch migration.Import
	if err := c.decodeJSON(textDecodeFailed, text, &batch); err != nil {
		return nil, err
	}
	for _, k := range batch.Keys {
		if int64(len(k.Value)) > limit {
			return nil, tooLarge("Value for key %.256q is too large (%d > %d bytes). See limits.kv_max_value_size.", k.Key, len(k.Value), limit)
		}
	}
	_, err = c.apply(c.datacenter(), &batch)
	return true, invalidAs400(err)
}

func (c *call) readMigration(q *migration.Export) (*migration.Contents, error) {
	contents, _, err := read[*migration.Contents](c, mvcc.ReadOptions{Datacenter: c.datacenter(), Token: c.token()}, q)
	return contents, err
}

func (c *call) applyMigration(cmd any) (*migration.Status, error) {
	result, err := c.apply(c.datacenter(), cmd)
	if err != nil {
		return nil, invalidAs400(err)
	}
	return c.h.Payloads.MigrationStatus(result)
}
