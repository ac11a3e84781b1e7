package jsonfault

import (
	"encoding/json"
	"strings"
	"testing"
	"time"
)

type part struct{ Port int }

type body struct {
	Name    string
	Tags    []string
	Header  map[string][]string
	Value   []byte
	Enabled *bool
	Count   uint8
	Expires *time.Time
	Wait    time.Duration
	Parts   []struct {
		part
		Flags uint64 `json:"flags"`
	}
}

func TestExplain(t *testing.T) {
	for _, c := range []struct{ text, want string }{
		{`{"Name": 5}`, "number 5 into Name: it must be a string"},
		{`[]`, "array: it must be an object"},
		{`"x"`, `string "x": it must be an object`},
		{`{"tags": "a"}`, `string "a" into tags: it must be an array`},
		{`{"Tags": ["a", false]}`, "bool false into Tags[1]: it must be a string"},
		{`{"Header": {"X": ["a"], "Y": "b"}}`, `string "b" into Header.Y: it must be an array`},
		{`{"Header": {"a": [], "a.b/c": ["d", 1], "a.b": []}}`, "number 1 into Header.a.b/c[1]: it must be a string"},
		{`{"Header": {"1": [], "10": [2], "1.0": "x"}}`, "number 2 into Header.10[0]: it must be a string"},
		{`{"Header": {"X": ["a"], "X.0": true}}`, "bool true into Header.X.0: it must be an array"},
		{`{"Tags": [1], "Tags": []}`, "number into Tags.0: it must be a string"},
		{`{"Expires": 5}`, `number 5 into Expires: it must be a time such as "2027-01-31T12:00:00Z"`},
		{`{"Wait": true}`, `bool true into Wait: it must be a duration such as "10s"`},
		{`{"Value": {}}`, "object into Value: it must be a Base64 string"},
		{`{"Enabled": "yes"}`, `string "yes" into Enabled: it must be true or false`},
		{`{"Count": -1}`, "number -1 into Count: it must be a non-negative integer"},
		{`{"Parts": [{"Port": 80}, {"Port": "80", "flags": 1}]}`, `string "80" into Parts[1].Port: it must be an integer`},
		{`{"Parts": [{"flags": 1}, {"flags": 1e3}]}`, "number 1e3 into Parts[1].flags: it must be a non-negative integer"},
		{`{"Count": "` + strings.Repeat("ä", 100) + `"}`, `string "` + strings.Repeat("ä", 32) + `"… into Count: it must be a non-negative integer`},
	} {
		err := json.Unmarshal([]byte(c.text), &body{})
		if got := Explain(err, []byte(c.text)).Error(); got != "json: cannot unmarshal "+c.want {
			t.Errorf("%s:\n got %s\nwant json: cannot unmarshal %s", c.text, got, c.want)
		}
	}
	err := json.Unmarshal([]byte("{"), &body{})
	if Explain(err, []byte("{")) != err {
		t.Error("another error was changed")
	}
}
