package config

import (
	"cmp"
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/fieldtest"
	"github.com/muster-sd/muster/health/check"
)

func TestServiceDefinitionIsComplete(t *testing.T) {
	fieldtest.RoundTrip(t, func(r check.Registration) check.Registration {
		s := r.Service
		s.Name = cmp.Or(s.Name, "web")
		if s.Locality != nil {
			s.Locality.Region = cmp.Or(s.Locality.Region, "west")
		}
		keys := keysFor("service", reflect.ValueOf(s))
		keys["token"], keys["connect"] = r.Token, map[string]bool{"native": s.Native}
		errs := &problems{}
		got := parseDefinition(t, "services", keys).registration(errs)
		if got == nil {
			t.Fatal(errs.err())
		}
		return *got
	}, "Service.Node", "Service.CreateIndex", "Service.ModifyIndex", "Checks") // see TestCheckDefinitionIsComplete
}

func TestCheckDefinitionIsComplete(t *testing.T) {
	fieldtest.RoundTrip(t, func(d check.Definition) check.Definition {
		if d.OSService != "" && !check.Supported(check.OSService) {
			return d // this platform rejects the key
		}
		d.FailuresBeforeCritical = max(d.FailuresBeforeCritical, d.FailuresBeforeWarning)
		codes := d.ExpectStatus
		if codes != nil {
			d.ExpectStatus = []int{200 + codes[0]} // the sample is no status code
		}
		if d.Validate() != nil {
			d.HTTP, d.Interval = cmp.Or(d.HTTP, "http://web"), cmp.Or(d.Interval, time.Second)
		}
		got, err := parseDefinition(t, "checks", keysFor("check", reflect.ValueOf(d))).check("check")
		if err != nil {
			t.Fatal(err)
		}
		for i := range got.ExpectStatus {
			got.ExpectStatus[i] -= 200
		}
		return *got
	})
}

// keysFor returns the settings for the fields of a struct that are set. A field's key is the one below parent that
// has the same name, ignoring case and underscores.
func keysFor(parent string, v reflect.Value) map[string]any {
	keys := map[string]any{}
	for field, value := range v.Fields() {
		for _, key := range definitionKeys {
			name, ok := strings.CutPrefix(key.Path, parent+".")
			if ok && !value.IsZero() && strings.EqualFold(strings.ReplaceAll(name, "_", ""), field.Name) {
				keys[name] = settingFor(key.Path, reflect.Indirect(value))
				break
			}
		}
	}
	return keys
}

func settingFor(path string, v reflect.Value) any {
	switch value := v.Interface().(type) {
	case time.Duration:
		return value.String()
	case []byte:
		return json.RawMessage(value)
	}
	switch v.Kind() {
	case reflect.Struct:
		return keysFor(path, v)
	case reflect.Map:
		entries := map[string]any{}
		for name, value := range v.Seq2() {
			entries[name.String()] = settingFor(path, value)
		}
		return entries
	}
	return v.Interface()
}

// parseDefinition parses a file that has one definition in the named list.
func parseDefinition(t *testing.T, list string, keys map[string]any) record {
	t.Helper()
	text, err := json.Marshal(map[string][]any{list: {keys}})
	if err != nil {
		t.Fatal(err)
	}
	errs := &problems{}
	file := source(input{"definition.json", formatJSON, text}, errs)
	if err := errs.err(); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return file[list].value.([]record)[0]
}
