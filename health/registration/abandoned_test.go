package registration

import (
	"fmt"
	"strings"
	"testing"

	"github.com/muster-sd/muster/catalog"
)

// Each occupant is its service name, followed by "!" if it has lost its port, and by "+" if it
// expires. The new instance belongs to the service "api".
func TestAbandoned(t *testing.T) {
	for words, want := range map[string]string{
		"web":            "",
		"web+":           "",
		"web!":           "web",
		"web! web!":      "",
		"api!+ api!+":    "",
		"api! api":       "api",
		"web! admin":     "web",
		"web! admin!":    "",
		"web!+ admin!":   "web",
		"api! admin!+":   "api",
		"API admin!+":    "",
		"web!+ admin!+ ": "web admin",
	} {
		var occupants []Occupant
		for word := range strings.FieldsSeq(words) {
			occupants = append(occupants, Occupant{&catalog.Service{ID: fmt.Sprint(len(occupants)), Name: strings.Trim(word, "!+")}, strings.Contains(word, "!"), strings.Contains(word, "+")})
		}
		var got []string
		for _, s := range Abandoned(&catalog.Service{Name: "api"}, occupants) {
			got = append(got, s.Name)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %q, want %q", words, got, want)
		}
	}
}

func TestEndpoint(t *testing.T) {
	for _, s := range []catalog.Service{{Port: 80}, {Address: "web.test", Port: 80}, {Address: "192.0.2.1"}} {
		if at := Endpoint(&s); at.IsValid() {
			t.Errorf("%q with port %d: got %v, want none", s.Address, s.Port, at)
		}
	}
}
