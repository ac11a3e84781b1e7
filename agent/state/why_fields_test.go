package state

import (
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/fieldtest"
	"github.com/muster-sd/muster/catalog"
)

func TestInstanceHistoryIsComplete(t *testing.T) {
	fieldtest.OneWay(t, func(s catalog.Service) []FieldChange {
		return diffFields(&catalog.Service{}, &s)
	}, "ID", "Node", "CreateIndex", "ModifyIndex")
}
