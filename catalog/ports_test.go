package catalog

import (
	"fmt"
	"strings"
	"testing"
	"unsafe"
)

func TestCheckPorts(t *testing.T) {
	http := NamedPort{Name: "http", Port: 80, Default: true}
	many := Ports{http}
	for i := range MaxPorts {
		many = append(many, NamedPort{Name: fmt.Sprint("p", i), Port: 81})
	}
	for _, c := range []struct {
		service Service
		want    string // a part of the error, or "" if the ports are valid
	}{
		{Service{Port: 80}, ""},
		{Service{Ports: Ports{http, {Name: "same number", Port: 80}, {Name: strings.Repeat("a", 63), Port: MaxPort}}}, ""},
		{Service{Port: 80, Ports: Ports{http}}, ""},
		{Service{Ports: many[:MaxPorts]}, ""},
		{Service{Ports: many}, "65 ports exceed the limit of 64"},
		{Service{Port: 81, Ports: Ports{http}}, `Port 81 differs from the default port 80 ("http")`},
		{Service{SocketPath: "/run/a.sock", Ports: Ports{http}}, "socket path"},
		{Service{Ports: Ports{{Name: "grpc", Port: 1}}}, `such as "grpc", must be marked as Default`},
		{Service{Ports: Ports{http, {Name: "grpc", Port: 1, Default: true}}}, `both "http" and "grpc"`},
		{Service{Ports: Ports{http, {Name: "HTTP", Port: 1}}}, `port 2 of Ports, "HTTP", repeats the name`},
		{Service{Ports: Ports{http, {Name: " ", Port: 1}}}, "has no name"},
		{Service{Ports: Ports{http, {Name: strings.Repeat("a", 64), Port: 1}}}, "64 bytes; the limit is 63"},
		{Service{Ports: Ports{http, {Name: "a\x1b", Port: 1}}}, `"a\x1b", must have a name of printable`},
		{Service{Ports: Ports{http, {Name: "grpc"}}}, `"grpc", has the number 0`},
		{Service{Ports: Ports{http, {Name: "grpc", Port: MaxPort + 1}}}, "has the number 65536"},
	} {
		err := c.service.CheckPorts()
		if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%v: got %v, want %q", c.service.Ports, err, c.want)
		}
	}
}

func TestPortsByName(t *testing.T) {
	s := Service{Ports: Ports{{Name: "grpc", Port: 90}, {Name: "http", Port: 80, Default: true}, {Name: "alias", Port: 80}},
		TaggedAddresses: map[string]ServiceAddress{"wan": {Port: 443}}}
	s.FillPort()
	for name, want := range map[string][2]int{"": {80, 443}, "HTTP": {80, 443}, "grpc": {90, 90}, "alias": {80, 80}, "absent": {0, 0}} {
		if got := [2]int{s.PortNamed(name), s.WANPortNamed(name)}; got != want {
			t.Errorf("%q: the LAN and WAN ports are %v, want %v", name, got, want)
		}
	}
	s.TaggedAddresses["wan"] = ServiceAddress{Address: "192.0.2.1"}
	if got := s.WANPortNamed("http"); got != 80 {
		t.Errorf("with a WAN address that has no port, the WAN port is %d, want 80", got)
	}
	if got := s.Ports.WithDefault(443).String(); got != "grpc=90,http=443,alias=80" || s.Ports.Default() != 80 {
		t.Errorf("the translated ports are %s, and the original ones %s", got, s.Ports)
	}
	empty := Service{Port: 80, Ports: Ports{}}
	if empty.FillPort(); empty.Ports != nil || empty.Port != 80 {
		t.Errorf("an empty list of ports became %#v, with the port %d", empty.Ports, empty.Port)
	}
}

// The struct of an instance must stay within its size class of Go's allocator. The next class has
// 256 bytes, which every instance would then take.
func TestSizeOfAnInstance(t *testing.T) {
	if size := unsafe.Sizeof(Service{}); size > 240 {
		t.Errorf("an instance takes %d bytes", size)
	}
}
