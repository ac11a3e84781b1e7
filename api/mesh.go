package api

import (
	"net/http"
	"slices"
	"strings"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/mvcc"
)

// configKinds lists the kinds of Consul configuration entries that clients may request. Muster
// stores no configuration entries.
var configKinds = []string{
	"api-gateway", "bound-api-gateway", "control-plane-request-limit", "exported-services", "file-system-certificate",
	"http-route", "ingress-gateway", "inline-certificate", "jwt-provider", "mesh", "proxy-defaults", "sameness-group",
	"service-defaults", "service-intentions", "service-resolver", "service-router", "service-splitter", "tcp-route",
	"terminating-gateway",
}

func connectDisabled(*call) (any, error) {
	return nil, refuse(http.StatusInternalServerError, textConnectDisabled)
}

// noInstances serves the endpoints that list service mesh instances, and always returns an empty
// list. It blocks and reports an index like a query for the ordinary service with the same name, so
// that clients that watch the endpoint do not poll in a tight loop.
func noInstances(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest(textMissingService)
	}
	_, _, err := readAndSetMeta[[]*catalog.Instance](c, &catalog.Instances{Service: c.rest}, true)
	if err != nil {
		return nil, err
	}
	return []any{}, nil
}

// noEntries serves a list of objects that Muster does not store, and always returns an empty list.
// The list never changes, so a blocking query waits for its full timeout.
func noEntries(c *call) (any, error) {
	o, err := c.readOptions()
	if err != nil {
		return nil, err
	}
	if err := c.checkDatacenter(); err != nil {
		return nil, err
	}
	if o.Index > 0 {
		c.pause(o.Wait)
	}
	c.setMeta(mvcc.Meta{Index: 1, KnownLeader: true, Mode: o.Mode}, false)
	return []any{}, nil
}

// configEntry serves reads of configuration entries, which Muster does not store. It returns an
// empty list for a kind, and status 404 for a single named entry.
func configEntry(c *call) (any, error) {
	kind, name, _ := strings.Cut(c.rest, "/")
	if !slices.Contains(configKinds, kind) {
		return nil, refuse(http.StatusInternalServerError, "invalid config entry kind: %s", kind)
	}
	if name != "" {
		return nil, refuse(http.StatusNotFound, "Config entry not found for %q / %q", kind, name)
	}
	return noEntries(c)
}
