package addrtemplate

import (
	"net"
	"reflect"
	"strings"
	"testing"

	"github.com/hashicorp/go-sockaddr"
	library "github.com/hashicorp/go-sockaddr/template"
)

func interfaces() sockaddr.IfAddrs {
	return sockaddr.IfAddrs{
		{SockAddr: sockaddr.MustIPv4Addr("127.0.0.1/8"), Interface: net.Interface{Name: "lo", MTU: 65536, Flags: net.FlagUp | net.FlagLoopback}},
		{SockAddr: sockaddr.MustIPv4Addr("192.0.2.7/24"), Interface: net.Interface{Name: "eth0", MTU: 1500, Flags: net.FlagUp}},
		{SockAddr: sockaddr.MustIPv6Addr("2001:db8::7/64"), Interface: net.Interface{Name: "eth1", MTU: 9000}},
	}
}

func TestAgreesWithTextTemplate(t *testing.T) {
	for _, text := range []string{
		`plain {{/* comment */}} {{- " text" -}} {{ 1 }} {{ true }} {{ 1.5 }}`,
		`{{ GetAllInterfaces | include "flags" "loopback" | attr "address" }}`,
		`{{ . | include "network" "192.0.2.0/24" | attr "address" }}:8301`,
		`{{ . | exclude "name" "^lo" | sort "-type,size" | limit 1 | join "address" " " }}`,
		`{{ . | unique "name" | offset -2 | math "address" "+2" | join "address" "," }}`,
		`{{ attr "name" (index . 1) }} {{ len . }} {{ slice . 1 | len }} {{ slice "abcd" 1 3 }}`,
		`{{ range . }}{{ . }} {{ .Name }} {{ .Flags }} {{ .Interface.MTU }} {{ .SockAddr.NetIP }} {{ .Attr "address" }};{{ end }}`,
		`{{ (index . 1).SockAddr.NetIPNet.IP.String }} {{ $a := (index . 1).SockAddr }}{{ $a.NetIPNet.Contains $a.NetIP }}`,
		`{{ with $found := include "name" "eth" . }}{{ range $i, $a := $found }}{{ if $i }},{{ end }}{{ attr "name" $a }}{{ end }}{{ end }}`,
		`{{ with include "name" "none" . }}a{{ else with limit 1 $ }}{{ len . }}{{ end }}`,
		`{{ range include "name" "none" . }}a{{ else }}{{ len . }}{{ end }} {{ range $i := 3 }}{{ $i }}{{ . }}{{ end }}`,
		`{{ range . }}{{ if eq .Name "x" "lo" }}{{ continue }}{{ else if gt .MTU 1500 }}{{ break }}{{ end }}{{ .Name }}{{ end }}`,
		`{{ $x := "" }}{{ $y := 0 }}{{ range . }}{{ $x = .Name }}{{ $y := 1 }}{{ end }}{{ $x }}{{ $y }}`,
		`{{ or "" "a" (index . 9) }} {{ and 0 (index . 9) }} {{ "b" | and 1 }} {{ not "" }}`,
		`{{ ne 1 2 }} {{ lt "a" "b" }} {{ le 2 2 }} {{ ge (index . 0).Flags 9 }} {{ eq (index . 0).HardwareAddr nil }}`,
		`{{ attr "address" . | printf "[%s]" }} {{ print 1 2 }} {{ println "a" }} {{ html "<" }} {{ js "'" }} {{ urlquery "%" }}`,
		`{{ define "a" }}{{ attr "name" $ }}{{ end }}{{ define "b" }}b{{ end }}{{ template "a" . }}{{ template "b" }}`,
	} {
		want, err := library.ParseIfAddrs(text, interfaces())
		if err != nil {
			t.Fatal(err)
		}
		if got, err := expand(text, interfaces()); got != want || err != nil {
			t.Errorf("%s\ngot %q, %v\nwant %q", text, got, err, want)
		}
	}
}

func TestErrors(t *testing.T) {
	for text, want := range map[string]string{
		`{{ GetIP }}`:                 `function "GetIP" not defined`,
		`{{ GetInterfaceIP }}`:        "GetInterfaceIP takes 1 arguments, got 0",
		`{{ limit "1" . }}`:           "argument 1 of limit must have type uint, got 1",
		`{{ limit -1 . }}`:            "argument 1 of limit must have type uint, got -1",
		`{{ include "colour" "" . }}`: `"colour"`,
		`{{ index . 3 }}`:             "index 3 is out of range for 3 items",
		`{{ .Nmae }}`:                 "has no field or method Nmae",
		`{{ . 1 }}`:                   "only a function or method takes arguments",
		`{{ template "x" }}`:          `template "x" is not defined`,
		`{{ template "address" }}`:    "nested more than 1000 levels",
	} {
		if got, err := expand(text, interfaces()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %q, %v, want an error with %q", text, got, err, want)
		}
	}
}

func TestEveryMethodIsListed(t *testing.T) {
	for _, receiver := range []any{
		new(sockaddr.IfAddrs), new(sockaddr.IfAddr), new(sockaddr.IPv4Addr), new(sockaddr.IPv6Addr),
		new(net.IP), new(net.IPMask), new(net.IPNet),
	} {
		for m := range reflect.TypeOf(receiver).Methods() {
			results := m.Type.NumOut()
			callable := results == 1 || results == 2 && m.Type.Out(1) == reflect.TypeFor[error]()
			if callable && !strings.HasSuffix(m.Name, "Text") && !method(reflect.ValueOf(receiver), m.Name).IsValid() {
				t.Errorf("missing method %s", m.Name)
			}
		}
	}
}
