package check

import (
	"strconv"
	"strings"
	"testing"
)

func TestSuggestedTargetsAreValid(t *testing.T) {
	for _, c := range []struct {
		fault        func(string) string
		target, want string
	}{
		{urlFault, "/ready", "http://localhost:8080/ready"},
		{urlFault, ":81/ready", "http://localhost:81/ready"},
		{urlFault, "//web/ready", "http://web/ready"},
		{urlFault, "web:81/ready", "http://web:81/ready"},
		{urlFault, "GET /ready", "http://localhost:8080/health"},
		{hostPortFault, "5432", "localhost:5432"},
		{hostPortFault, "db", "db:8080"},
		{hostPortFault, "a, b", "localhost:8080"},
		{hostPortFault, "/run/db.sock", "localhost:8080"},
		{hostPortFault, "tcp://db", "db:8080"},
		{hostPortFault, "http://[::1]:81/ready", "[::1]:81"},
	} {
		if got := c.fault(c.target); !strings.Contains(got, "as in "+strconv.Quote(c.want)) {
			t.Errorf("%s: got %s, want the example %s", c.target, got, c.want)
		}
		if fault := c.fault(c.want); fault != "" {
			t.Errorf("the example %s %s", c.want, fault)
		}
	}
}
