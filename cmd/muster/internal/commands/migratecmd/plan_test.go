package migratecmd

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/migration"
)

// sideWith returns a side on which the host "h" has the properties that words lists.
func sideWith(isConsul bool, words string) *side {
	s := &side{client: &client{isConsul: isConsul}, hosts: hosts{}, members: map[string]member{}}
	for word := range strings.FieldsSeq(words) {
		switch word {
		case "node":
			s.hosts.addNode(catalog.Node{Name: "h", Address: "192.0.2.1"})
		case "marked":
			s.hosts["h"].node.Meta = map[string]string{migration.Mirror: sideWith(!isConsul, "").origin()}
		case "alive", "failed", "left":
			s.members["h"] = member{Name: "h", Status: map[string]int{"alive": memberAlive, "left": 3, "failed": 4}[word]}
			s.hosts.addCheck(health.Check{Node: "h", ID: health.SerfHealth})
		}
	}
	return s
}

func TestNodeOwnership(t *testing.T) {
	for _, c := range []struct{ consul, muster, want string }{
		{"node alive", "", "[create node h]"},
		{"", "node failed", "[create node h (in Consul)]"},
		{"node", "node marked", "[]"},
		{"left", "node marked", "[delete node h]"},
		{"node marked", "node marked", "[delete node h delete node h (in Consul)]"},
		{"", "node marked alive", "[]"},
		{"alive", "node marked", "[]"},
		{"node failed", "node alive", "[update node h (in Consul, after a force-leave)]"},
		{"node alive", "left", "[create node h (in Muster, after a force-leave)]"},
		{"node alive", "node alive", "[conflict node h (both sides have their own node with this name)]"},
		{"node failed", "left", "[conflict node h (Muster has a left or failed member with this name)]"},
	} {
		var p plan
		consul, muster := sideWith(true, c.consul), sideWith(false, c.muster)
		p.compareCatalog(consul, muster)
		p.compareCatalog(muster, consul)
		if got := fmt.Sprint(p.lines); got != c.want {
			t.Errorf("Consul %q, Muster %q: got %s, want %s", c.consul, c.muster, got, c.want)
		}
	}
}

func TestInstanceIsWrittenWithItsChecks(t *testing.T) {
	all := sideWith(true, "node failed").hosts
	all.addService(catalog.Service{Node: "h", ID: "web", Name: "web"})
	all.addCheck(health.Check{Node: "h", ID: "up", ServiceID: "web"})
	copied, _ := all["h"].mirror(migration.FromConsul)
	r := copied.changeFrom(&host{}).register
	if len(r) != 2 || r[0].Service != nil || r[0].Checks[0].ID != migration.Mirror || r[1].Service.ID != "web" || r[1].Checks[0].ID != "up" {
		t.Errorf("got the registrations %+v", r)
	}
}

func TestSecondaryImportsOnlyLocalObjects(t *testing.T) {
	id := func(n int) string { return fmt.Sprintf("%08d-0000-4000-8000-000000000000", n) }
	token := func(n, policy int, local bool) *acl.Token {
		return &acl.Token{Accessor: id(n), Secret: acl.Secret(id(n)), Local: local, Grants: acl.Grants{Policies: []acl.Link{{ID: id(policy)}}}}
	}
	p := &pass{secondary: true}
	p.source.Policies = []*acl.Policy{{ID: id(1), Name: "replicated"}, {ID: id(2), Name: "pending"}}
	p.source.Tokens = []*acl.Token{token(3, 1, false), token(4, 1, true), token(5, 2, true)}
	p.target.Policies = p.source.Policies[:1]
	p.compareObjects()
	want := fmt.Sprintf("[create token %s conflict token %s (it needs the policy pending, which has not been copied)]", id(4), id(5))
	if got := fmt.Sprint(p.lines); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestVerifyIgnoresChangesInTransit(t *testing.T) {
	for _, stuck := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			lines, different, err := persistentDifferences(t.Context(), func() ([]line, error) {
				lines := []line{{verb: skip}, {update, kindKey, fmt.Sprint(time.Since(began) / (4 * time.Second)), ""}}
				if stuck {
					lines = append(lines, line{conflict, kindKey, "a\nb", ""})
				}
				return lines, nil
			})
			if err != nil || different != stuck || time.Since(began) >= verifyWindow != stuck || stuck && lines[1].String() != `conflict key "a\nb"` {
				t.Errorf("stuck %t: got %v, %t, %v after %v", stuck, lines, different, err, time.Since(began))
			}
		})
	}
}
