package apitype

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

// Keyring reads and changes the gossip encryption keys of a datacenter's members.
type Keyring interface {
	// Keys returns the keys of this agent only.
	Keys() KeyHolder
	// ChangeKeys applies a keyring operation on all members. It returns the result from each
	// member, ordered by name.
	ChangeKeys(ctx context.Context, change KeyChange, key []byte) []KeyHolder
}

// KeyChange is an operation on the gossip keyring.
type KeyChange int

// The keyring operations. They list the keys, install a key, make a key the primary key, and remove
// a key.
const (
	ListKeys KeyChange = iota
	InstallKey
	UseKey
	RemoveKey
)

// KeyHolder is one member's response to a keyring operation.
type KeyHolder struct {
	Node   string
	Server bool
	// Keys lists the member's installed keys, with the primary key first.
	Keys [][]byte
	// Err is the reason why the member's keys could not be read or changed.
	Err error
}
