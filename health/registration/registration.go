// Package registration validates the services and checks that clients register, and converts them
// to catalog rows. The same rules apply to registrations on an agent's own node (package local) and
// on a shared node, which belongs to no agent and accepts registrations at any server (package
// sharednode).
package registration

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Invalid returns an error with the code [mvcc.Invalid], for a registration that can never be
// accepted.
func Invalid(format string, args ...any) error {
	return &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf(format, args...)}
}

// PrepareService fills in the defaults of a client's registration, and validates it.
func PrepareService(reg *check.Registration) error {
	reg.Normalize()
	if err := reg.Validate(); err != nil {
		return err
	}
	return NotReserved(reg)
}

// PrepareCheck is like [PrepareService] for a check that is registered by itself.
func PrepareCheck(d *check.Definition) error {
	if err := d.ValidateRequest(); err != nil {
		return err
	}
	d.Normalize()
	return CheckNotReserved(d.ID)
}

// NotReserved rejects service and check IDs that are reserved for the entries that the cluster
// itself writes for a node.
func NotReserved(reg *check.Registration) error {
	if reg.Service.ID == catalog.ServerService {
		return Invalid("Invalid service ID %q: it is reserved for the servers of the cluster", reg.Service.ID)
	}
	for _, d := range reg.Checks {
		if err := CheckNotReserved(d.ID); err != nil {
			return err
		}
	}
	return nil
}

// CheckNotReserved is like [NotReserved] for one check.
func CheckNotReserved(id string) error {
	switch {
	case id == health.SerfHealth:
		return Invalid("Invalid check ID %q: it is reserved for the cluster", id)
	case id == health.NodeMaintenance:
		return Invalid("Invalid check ID %q: it is reserved for maintenance mode, use PUT /v1/agent/maintenance", id)
	case strings.HasPrefix(id, health.ServiceMaintenancePrefix):
		return Invalid("Invalid check ID %q: it is reserved for maintenance mode, use PUT /v1/agent/service/maintenance/", id)
	}
	return nil
}

// ServiceRow returns the catalog row for a registration that has been normalized and validated.
func ServiceRow(node string, reg *check.Registration) *catalog.Service {
	row := reg.Service
	row.Node = node
	row.Tags = slices.Clone(row.Tags)
	if row.Tags == nil {
		row.Tags = []string{}
	}
	row.TaggedAddresses, row.Meta = maps.Clone(row.TaggedAddresses), maps.Clone(row.Meta)
	row.CreateIndex, row.ModifyIndex = 0, 0
	return &row
}

// CheckRow returns the catalog row for a check that has been normalized. The caller must fill in
// the name and tags of the check's instance. embedded is set for a check that is defined inside a
// service definition. Such a check shows an unset interval or timeout as an empty string, instead
// of "0s".
func CheckRow(node string, d *check.Definition, embedded bool) *health.Check {
	row := &health.Check{
		Node: node, ID: d.ID, Name: d.Name, Status: d.Status, Notes: d.Notes, ServiceID: d.ServiceID,
		ServiceTags: []string{}, Type: d.Kind(), Interval: d.Interval.String(), Timeout: d.Timeout.String(),
	}
	if key, fault := d.TargetFault(); fault != "" {
		row.Output = "Every run will fail: " + key + " " + fault
	}
	if embedded && d.Interval == 0 {
		row.Interval = ""
	}
	if embedded && d.Timeout == 0 {
		row.Timeout = ""
	}
	return row
}

// ServiceMaintenance returns the definition of the critical check that puts an instance into
// maintenance mode.
func ServiceMaintenance(id, reason string) check.Definition {
	return check.Definition{
		ID: health.ServiceMaintenancePrefix + id, ServiceID: id, Name: "Service Maintenance Mode", Status: health.Critical,
		Notes: cmp.Or(reason, "Maintenance mode is enabled for this service, but no reason was provided. This is a default message."),
	}
}
