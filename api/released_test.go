package api

import (
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/fieldtest"
)

func TestReleasedRoutes(t *testing.T) {
	var names []string
	for _, rt := range routes() {
		for _, v := range rt.verbs {
			names = append(names, v.method+" "+rt.pattern)
		}
	}
	fieldtest.Released(t, "..", "route", names)
}
