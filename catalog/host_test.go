package catalog

import (
	"strconv"
	"strings"
	"testing"
	"unicode"
)

const notAnAddress = "is neither an IP address nor a valid DNS name"

var addressSamples = []struct {
	text  string
	ip    bool
	fault string
}{
	{text: "192.0.2.1", ip: true},
	{text: "2001:db8::1", ip: true},
	{text: "fe80::1%eth0", ip: true},
	{text: "db"},
	{text: "DB-1.example.com."},
	{text: "3com.my_app.example"},
	{text: strings.Repeat("a", 63) + ".example"},
	{text: strings.Repeat("a.", 126) + "a"},
	{text: strings.Repeat("a", 64) + ".example", fault: notAnAddress},
	{text: strings.Repeat("a.", 126) + "aa", fault: notAnAddress},
	{text: "", fault: notAnAddress},
	{text: ".", fault: notAnAddress},
	{text: "a..example", fault: notAnAddress},
	{text: "-a.example", fault: notAnAddress},
	{text: "a-.example", fault: notAnAddress},
	{text: "bücher.example", fault: notAnAddress},
	{text: "192.0.2.300", fault: notAnAddress},
	{text: "${HOST}", fault: notAnAddress},
	{text: "[db1", fault: notAnAddress},
	{text: "db:http", fault: notAnAddress},
	{text: ":80", fault: "must not include a port: use an address that clients can reach and set port = 80"},
	{text: "[::]:80", fault: "must not include a port: use an address that clients can reach and set port = 80"},
	{text: "unix:///run/db.sock", fault: notAnAddress},
	{text: "192.0.2.1 192.0.2.2", fault: notAnAddress + ": it contains white space; use a single address"},
	{text: "192.0.2.1 \n", fault: `must not begin or end with white space: use "192.0.2.1"`},
	{text: " 2001:db8::1", fault: `must not begin or end with white space: use "2001:db8::1"`},
	{text: "192.0.2.1:8080", fault: `must not include a port: use "192.0.2.1" and set port = 8080`},
	{text: "[2001:db8::1]:80", fault: `must not include a port: use "2001:db8::1" and set port = 80`},
	{text: "[2001:db8::1]", fault: `must not be in brackets: use "2001:db8::1"`},
	{text: "https://db.example", fault: `must not include a scheme: use "db.example"`},
	{text: "http://db.example:81/health", fault: `must not include a scheme: use "db.example" and set port = 81`},
	{text: "192.0.2.1/24", fault: `must not include a path or a prefix length: use "192.0.2.1"`},
}

func TestParseAddress(t *testing.T) {
	for _, c := range addressSamples {
		if ip, fault := ParseAddress(c.text); ip.IsValid() != c.ip || fault != c.fault {
			t.Errorf("%q: got %v and %q, want IP address = %t and %q", c.text, ip, fault, c.ip, c.fault)
		}
	}
}

func FuzzParseAddress(f *testing.F) {
	for _, c := range addressSamples {
		f.Add(c.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		ip, fault := ParseAddress(text)
		if ip.IsValid() && fault != "" || strings.ContainsFunc(fault, unicode.IsControl) {
			t.Fatalf("%q: got %v and %q", text, ip, fault)
		}
		if _, fix, ok := strings.Cut(fault, `: use "`); ok {
			quoted, _ := strconv.QuotedPrefix(`"` + fix)
			host, _ := strconv.Unquote(quoted)
			if _, again := ParseAddress(host); again != "" {
				t.Fatalf("%q: the suggested address %q %s", text, host, again)
			}
		}
	})
}

func TestTrimAddresses(t *testing.T) {
	given := map[string]ServiceAddress{"a": {" a ", 1}, "b": {"b\n", 2}, "c": {"c", 3}}
	s := Service{Address: "\t192.0.2.1 ", TaggedAddresses: given}
	s.TrimAddresses()
	if want := (Service{Address: "192.0.2.1", TaggedAddresses: map[string]ServiceAddress{"a": {"a", 1}, "b": {"b", 2}, "c": {"c", 3}}}); !s.Equal(&want) {
		t.Errorf("got %+v", s)
	}
	if given["a"].Address != " a " || given["b"].Address != "b\n" {
		t.Errorf("the caller's map has changed: %v", given)
	}
}

func TestTrimmingRefusesNoRegistration(t *testing.T) {
	r := Registration{Node: Node{Name: "n", Address: " "}, Service: &Service{Name: "web", Address: "0.0.0.0 "}}
	for range 2 { // a client agent normalizes it, and then a server
		if err := r.Normalize(); err != nil {
			t.Fatal(err)
		}
	}
}
