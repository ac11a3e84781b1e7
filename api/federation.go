package api

import (
	"context"

	"github.com/muster-sd/muster/catalog"
)

// Federation serves the requests that span all datacenters.
type Federation interface {
	// Coordinates returns the WAN coordinates of the servers in every known datacenter.
	Coordinates(ctx context.Context) ([]DatacenterCoordinates, error)
	// ChangeKeys applies a keyring operation in every datacenter, and returns the local result first.
	// Other datacenters authorize token themselves.
	ChangeKeys(ctx context.Context, token string, change KeyChange, key []byte) ([]DatacenterKeys, error)
}

// DatacenterCoordinates are the WAN coordinates of a datacenter's servers.
type DatacenterCoordinates struct {
	Datacenter string
	Servers    []catalog.Coordinate
}

// DatacenterKeys is the result of a keyring operation in one datacenter.
type DatacenterKeys struct {
	Datacenter string
	Holders    []KeyHolder
	// Err is set if the datacenter was unreachable or rejected the request.
	Err error
}
