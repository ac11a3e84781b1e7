package migratecmd

import (
	"context"
	"net/http"
	"strings"
)

const noMesh = "Muster has no service mesh"

// configKinds are the kinds of config entries in Consul 1.21.
const configKinds = `api-gateway control-plane-request-limit exported-services file-system-certificate http-route
	ingress-gateway inline-certificate jwt-provider mesh proxy-defaults sameness-group service-defaults
	service-intentions service-resolver service-router service-splitter tcp-route terminating-gateway`

// readSkipped lists in s.skipped the data that the migration never copies from Consul: sessions,
// config entries, the Autopilot configuration and peerings.
func (s *side) readSkipped(ctx context.Context) error {
	var sessions []struct{ ID, Node string }
	if _, err := s.client.get(ctx, "session/list", &sessions); err != nil {
		return err
	}
	for _, session := range sessions {
		s.skipped = append(s.skipped, line{skip, "session", session.ID, "the application on " + session.Node + " must create a new session"})
	}
	for kind := range strings.FieldsSeq(configKinds) {
		if err := s.skipAll(ctx, "config/"+kind, line{skip, "config-entry", kind + "/", noMesh}); err != nil {
			return err
		}
	}
	s.skipped = append(s.skipped, line{skip, "autopilot", "configuration", "set it with muster operator autopilot set-config"})
	return s.skipAll(ctx, "peerings", line{skip, "peering", "", "Muster has no cluster peering"})
}

// skipAll reports each object that route lists as skipped, using l as the template for the output
// line. It ignores an HTTP error status, which means that this Consul has the feature disabled or
// lacks it.
func (s *side) skipAll(ctx context.Context, route string, l line) error {
	var objects []struct{ Name string }
	if _, err := s.client.get(ctx, route, &objects); err != nil && statusOf(err) < http.StatusBadRequest {
		return err
	}
	for _, o := range objects {
		s.skipped = append(s.skipped, line{l.verb, l.kind, l.name + o.Name, l.note})
	}
	return nil
}
