package health

import (
	"fmt"

	"github.com/muster-sd/muster/internal/mvcc"
)

// This file has the errors of an agent's service and check endpoints. Clients depend on their exact
// messages.

// UnknownService is the error for an instance that is not registered.
func UnknownService(id string) error {
	return &mvcc.Error{Code: mvcc.Unknown, Text: fmt.Sprintf("Unknown service ID %q. Ensure that the service ID is passed, not the service name.", id)}
}

// UnknownCheck is the error for a check that is not registered.
func UnknownCheck(id string) error {
	return &mvcc.Error{Code: mvcc.Unknown, Text: fmt.Sprintf("Unknown check ID %q. Ensure that the check ID is passed, not the check name.", id)}
}

// UnknownOwner is the error for a new check of an instance that is not registered.
func UnknownOwner(serviceID string) error {
	return &mvcc.Error{Code: mvcc.Unknown, Text: fmt.Sprintf("ServiceID %q does not exist", serviceID)}
}

// NoTTL is the error for a TTL update of a check that is not a TTL check.
func NoTTL(id string) error {
	return &mvcc.Error{Code: mvcc.Internal, Text: fmt.Sprintf("CheckID %q does not have associated TTL", id)}
}
